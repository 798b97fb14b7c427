/** Plays a story on one source, measures the harm, and checks that the cluster returns to normal after each event. */
import type { Client } from '../../../src/client/client.ts';
import { Application } from './application.ts';
import { perform } from './events.ts';
import { type Baseline, mayLoseKeys, type Problem, percentText, problemsOf, shareOf, type View } from './normal.ts';
import type { Source } from './source.ts';
import { Stage } from './stage.ts';
import { describeEvent, type Story } from './story.ts';

/** A cluster must be normal this long after the end of an event. */
const RECOVERY_MS_MAX = 120_000;
/**
 * The cluster must stay normal for this long, before the first event, between two, and at the end of a story. The last
 * period outlasts the 10 s after which the commander reconsiders a placement, and includes a write to every partition.
 */
const QUIET_MS = { before: 1000, between: 3000, after: 12_000 } as const;
const VIEW_INTERVAL_MS = 250;
/** A story that lasts this long waits for a call that never returns. */
const STORY_MS_MAX = 3_600_000;

export interface Harm {
  readonly failedCalls: number;
  readonly lostLocks: number;
  /** This includes evicted keys, and keys that have lost an acknowledged write. */
  readonly lostKeys: number;
  readonly longestWaitMs: number;
  readonly copiedBytes: number;
  /** The time from the end of each event until the cluster was normal, or until the story gave up. */
  readonly recoveryMs: number;
}

export interface Take {
  /** The seed of the story. */
  readonly seed: number;
  /** Selects the simulator's random numbers. The first run of a story has variant 0, and its repetitions have others. */
  readonly variant: number;
  /** Requests a timeline, alone or interleaved with the nodes' logs. */
  readonly detail?: 'timeline' | 'logs';
  /** See `Story.usesDefaults`. */
  readonly usesDefaults?: boolean;
}

export interface Outcome {
  readonly harm: Harm;
  /** The reasons why the story did not end normally. It is empty if the story did. */
  readonly problems: readonly Problem[];
  readonly timeline?: readonly string[];
}

/** A feature that a family of stories turns on in the filled cluster, with its own measures and checks. */
export interface Addition {
  readonly harm: Readonly<Record<string, number>>;
  readonly problems: readonly Problem[];
  start(client: Client): Promise<void>;
}

/** Plays a story. The outcome depends only on the arguments. A process can play one story at a time. */
export async function play(
  source: Source,
  story: Story,
  { seed, variant, detail, usesDefaults }: Take,
  add?: (stage: Stage) => Addition,
): Promise<Outcome> {
  const world = new source.World(variant * 2 ** 32 + seed, { trace: detail === 'logs' });
  const timeline: string[] | null = detail === undefined ? null : [];
  const stage = new Stage(source, { ...story, usesDefaults }, world, timeline);
  const performance = new Performance(story, stage, add?.(stage) ?? null, timeline !== null);
  let problems = null as Problem[] | null;
  const onRejection = (error: unknown): void =>
    world.fail('crash', error instanceof Error ? `${error.stack}` : `${error}`);
  process.on('unhandledRejection', onRejection);
  void performance.run().then((found) => {
    problems = found;
  });
  await world.run(STORY_MS_MAX, () => problems !== null);
  process.off('unhandledRejection', onRejection);
  return {
    harm: performance.harm,
    problems: problems ?? [{ rule: 'crash', text: world.breach?.text ?? 'a call of the story never returned' }],
    ...(timeline && { timeline: detail === 'logs' ? world.trace.lines : timeline }),
  };
}

class Performance {
  readonly #story: Story;
  readonly #stage: Stage;
  readonly #addition: Addition | null;
  readonly #isVerbose: boolean;
  #application: Application | null = null;
  #baseline: (Baseline & { readonly keys: number; readonly copiedBytes: number }) | null = null;
  #recoveryMs = 0;

  constructor(story: Story, stage: Stage, addition: Addition | null, isVerbose: boolean) {
    this.#story = story;
    this.#stage = stage;
    this.#addition = addition;
    this.#isVerbose = isVerbose;
  }

  get harm(): Harm {
    const { failedCalls = 0, lostLocks = 0, lostWrites = 0, longestWaitMs = 0 } = this.#application ?? {};
    const { keys = 0, copiedBytes = this.#stage.copiedBytes } = this.#baseline ?? {};
    return {
      failedCalls,
      lostLocks,
      lostKeys: Math.max(0, keys - this.#countKeys()) + lostWrites,
      longestWaitMs: Math.round(longestWaitMs),
      copiedBytes: this.#stage.copiedBytes - copiedBytes,
      recoveryMs: Math.round(this.#recoveryMs),
      ...this.#addition?.harm,
    };
  }

  /** Plays the story, and resolves to the reasons why it did not end normally. */
  async run(): Promise<Problem[]> {
    if (this.#isVerbose) void this.#narrate();
    let problems: Problem[];
    try {
      problems = await this.#playEvents(await this.#setUp());
    } catch (error) {
      problems = [{ rule: this.#baseline === null ? 'set-up' : 'event', text: (error as Error).message }];
    }
    const { lostKeys } = this.harm;
    if (lostKeys > 0 && !mayLoseKeys(this.#story))
      problems.push({ rule: 'keys', text: `${lostKeys} keys are lost or evicted` });
    return problems.concat(this.#addition?.problems ?? []);
  }

  async #setUp(): Promise<Application> {
    const stage = this.#stage;
    stage.cluster.startAll();
    await this.#expectNormal(0);
    const application = new Application(stage, this.#story);
    this.#application = application;
    await application.start();
    if (this.#addition !== null) await this.#addition.start(application.client);
    await this.#expectNormal(QUIET_MS.before);
    this.#baseline = {
      fullestShare: Math.max(...stage.viewNodes().map(shareOf)),
      partitionBytes: Math.max(...stage.measurePartitions().map(({ bytes }) => bytes)),
      keys: this.#countKeys(),
      copiedBytes: stage.copiedBytes,
    };
    return application;
  }

  async #expectNormal(quietMs: number): Promise<void> {
    const { problems } = await this.#awaitNormal(quietMs);
    if (problems.length > 0) throw new Error(problems.map(({ text }) => text).join('; '));
  }

  async #playEvents({ client }: Application): Promise<Problem[]> {
    const { events } = this.#story;
    for (const event of events) {
      this.#stage.note(`the event starts: ${describeEvent(event)}`);
      await perform(event, this.#stage, client);
      this.#stage.note('the event is over');
      const { problems, afterMs } = await this.#awaitNormal(
        event === events.at(-1) ? QUIET_MS.after : QUIET_MS.between,
      );
      this.#recoveryMs += afterMs;
      if (problems.length > 0) return problems;
      this.#stage.note(`the cluster has been normal since ${(afterMs / 1000).toFixed(1)} s after the event`);
    }
    return [];
  }

  /**
   * Waits until the cluster has been normal for `quietMs`, and returns when that period started. If it does not start in
   * time, the result has the problems that were seen in the last `quietMs`.
   */
  async #awaitNormal(quietMs: number): Promise<{ readonly problems: Problem[]; readonly afterMs: number }> {
    const { world } = this.#stage;
    const startMs = world.nowMs;
    const recent = new Map<Problem['rule'], Problem>();
    let afterMs = 0;
    for (let previous = this.#view(); ;) {
      await this.#stage.sleep(VIEW_INTERVAL_MS);
      const elapsedMs = world.nowMs - startMs;
      const view = this.#view();
      const problems = problemsOf(view, previous, this.#story.replicas, this.#baseline);
      previous = view;
      if (problems.length > 0) afterMs = elapsedMs;
      else if (elapsedMs - afterMs >= quietMs) return { problems: [], afterMs };
      if (elapsedMs >= RECOVERY_MS_MAX - quietMs) for (const problem of problems) recent.set(problem.rule, problem);
      if (afterMs > RECOVERY_MS_MAX) return { problems: [...recent.values()], afterMs: RECOVERY_MS_MAX };
    }
  }

  #countKeys(): number {
    return this.#stage.measurePartitions().reduce((sum, { keys }) => sum + keys, 0);
  }

  #view(): View {
    const stage = this.#stage;
    return {
      nodes: stage.viewNodes(),
      partitions: stage.viewPartitions(),
      placementVersion: stage.clusterMap?.partitions.reduce((sum, { version }) => sum + version, 0) ?? 0,
      copiedBytes: stage.copiedBytes,
      failedCalls: this.#application?.failedCalls ?? 0,
      hasOverdueWrite: this.#application?.hasOverdueWrite ?? false,
    };
  }

  /** Adds the state of the nodes to the timeline whenever it has changed, until the simulation ends. */
  async #narrate(): Promise<never> {
    for (let last = ''; ; await this.#stage.sleep(2 * VIEW_INTERVAL_MS)) {
      const { nodes, partitions } = this.#view();
      const states = nodes.map((node) => {
        const count = (list: 'assigned' | 'inSync'): number =>
          partitions.filter((one) => one[list].includes(node.name)).length;
        const name = `${node.name}${node.zone}${node.unready === null ? ' ' : '!'}`;
        return `${name}${percentText(shareOf(node)).padStart(5)} ${count('inSync')}/${count('assigned')}`.padEnd(16);
      });
      const errors = Array.from(this.#application?.errors ?? [], ([code, count]) => `, ${count} × ${code}`);
      const line = `${states.join('| ')}| ${this.#countKeys()} keys${errors.join('')}`;
      if (line !== last) this.#stage.note(line);
      last = line;
    }
  }
}
