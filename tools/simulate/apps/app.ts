/**
 * One process of an application that calls `schedule` and `distribute`. It has one of two versions, and may be sick.
 */
import type { Ownership } from '../../../src/client/recipes/distribute.ts';
import type { ScheduledRun, ScheduleOptions } from '../../../src/client/recipes/schedule.ts';
import { chance, spread } from '../../../src/testing/cluster/swarm.ts';
import { ROUND_TRIPS_PER_TIMEOUT, SideClient } from '../combined/side-client.ts';
import { Holders } from '../recipes/recipe.ts';
import type { Workload } from '../scenario/workload.ts';
import type { ScheduleModel } from './schedule-model.ts';

export const AILMENTS = ['throws', 'hangs', 'crashes'] as const;
export type Ailment = (typeof AILMENTS)[number];

export interface Version {
  readonly schedule: ScheduleOptions;
  readonly items: readonly string[];
  readonly leaseMs: number;
}

export const VERSIONS: readonly [Version, Version] = [
  { schedule: { everyMs: 3000, retryDelaysMs: [300] }, items: ['a', 'b', 'c', 'd', 'e'], leaseMs: 3000 },
  {
    schedule: { cron: '*/4 * * * * *', attempts: 5, retryDelaysMs: [100, 1000], maxLateMs: 3500 },
    items: ['c', 'd', 'e', 'f', 'g', 'h'],
    leaseMs: 1000,
  },
];

const WORK_MS_MAX = 1000;
const HANG_MS_MAX = 2000;

/** Checks that the callbacks for one schedule or item have increasing tokens and never overlap. */
export class Callbacks {
  readonly #holders: Holders = new Holders('jobs overlap');
  readonly #active: Set<{ readonly what: string; readonly app: App; readonly grant: Ownership }> = new Set();

  /** Registers a callback until the result is disposed of. */
  enter(what: string, app: App, grant: Ownership): Disposable {
    const { world } = app.load.cluster;
    world.trace.line(app.name, `starts ${what} with the token ${grant.token}`);
    this.#holders.check(what, app, grant);
    const [other] = this.appsAt(what);
    if (other && grant.held)
      world.fail('jobs overlap', `${app.name} starts ${what}, but the signal of ${other.name} has not aborted`);
    const callback = { what, app, grant };
    this.#active.add(callback);
    return {
      [Symbol.dispose]: (): void => {
        this.#holders.check(what, app, grant);
        this.#active.delete(callback);
      },
    };
  }

  /** Returns the running processes whose callbacks for `what` have no reason to stop. */
  appsAt(what: string): App[] {
    return [...this.#active]
      .filter((one) => one.what === what && one.app.process.state === 'running')
      .filter(({ grant }) => grant.held || !grant.signal.aborted)
      .map(({ app }) => app);
  }
}

export class App extends SideClient {
  readonly version: Version;
  readonly ailment: Ailment | null;
  readonly #callbacks: Callbacks;
  readonly #leaving: AbortController = new AbortController();
  #isClosing = false;

  constructor(load: Workload, callbacks: Callbacks, version: Version, ailment: Ailment | null) {
    super(load, { leaseMs: version.leaseMs });
    this.version = version;
    this.ailment = ailment;
    this.#callbacks = callbacks;
  }

  start(schedules: readonly ScheduleModel[]): void {
    const { world, roundTripMs } = this.load.cluster;
    const { client, version } = this;
    world.trace.line(this.name, `has version ${VERSIONS.indexOf(version) + 1} and ${this.ailment ?? 'is healthy'}`);
    const limitMs = HANG_MS_MAX + Math.ceil(ROUND_TRIPS_PER_TIMEOUT * roundTripMs);
    const onEnded = (error: Error): void => {
      if (!this.#isClosing) world.fail('job ended', `a call of ${this.name} has ended: ${error.message}`);
    };
    for (const model of schedules)
      client
        .schedule(model.name, { ...version.schedule, maxHoldMs: limitMs }, (run) => this.#run(model, run))
        .catch(onEnded);
    const { signal } = this.#leaving;
    client
      .distribute('apps/{items}', version.items, { signal, stopTimeoutMs: limitMs }, (item, own) =>
        this.#own(item, own),
      )
      .catch((error) => signal.aborted || onEnded(error));
  }

  /** Ends the call of `distribute`, while the process continues. */
  giveUpItems(): void {
    this.process.timers.after(0, () => this.#leaving.abort());
  }

  /** Closes the client and exits, as on SIGTERM. */
  async shutDown(): Promise<void> {
    await this.sleep(0);
    this.#isClosing = true;
    this.load.cluster.world.trace.line(this.name, 'shuts down');
    await this.attempt('close', this.client.close({ timeoutMs: HANG_MS_MAX }));
    this.crash(false);
  }

  async #run(model: ScheduleModel, run: ScheduledRun): Promise<void> {
    model.onCallback(run);
    using _callback = this.#callbacks.enter(model.name, this, run);
    await this.#work('scheduled run');
    // A callback that never reads its signal can succeed after it has lost its lock.
    if (chance(this.random, 0.5)) run.signal.throwIfAborted();
    if (this.load.running && chance(this.random, 0.2)) throw new Error('the database is busy');
  }

  async #own(item: string, ownership: Ownership): Promise<void> {
    using _callback = this.#callbacks.enter(item, this, ownership);
    const aborted = new Promise((resolve) => ownership.signal.addEventListener('abort', resolve));
    await this.#work('item');
    if (!ownership.signal.aborted) await aborted;
    await this.sleep(spread(this.random, 1, WORK_MS_MAX));
  }

  /** Returns after a while if the process is healthy, and otherwise never. */
  async #work(kind: string): Promise<void> {
    this.load.counters.operation(kind, this.ailment === null ? 'ok' : 'fail');
    await this.sleep(spread(this.random, 1, WORK_MS_MAX));
    if (this.ailment === 'throws') throw new Error('the deployment is broken');
    if (this.ailment === 'crashes') this.crash(chance(this.random, 0.2));
    if (this.ailment !== null) await new Promise(() => undefined);
  }
}
