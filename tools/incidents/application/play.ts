/** Plays the story of an application: it starts the processes, performs the event, and waits for the recovery. */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Outcome } from '../family.ts';
import type { Take } from '../story/play.ts';
import { loadSource } from '../story/source.ts';
import { type Instance, Service } from './service.ts';
import { onSimulator, onTestClock, type Stage } from './stages.ts';
import { drawStory, type Harm, type Story } from './story.ts';

/** The application must be normal this long after the end of the event. */
const RECOVERY_MS = 120_000;
/** Occurrences up to this long after the event count, so that their retries end within `RECOVERY_MS`. */
const AFTERMATH_MS = 20_000;
const WARM_UP_MS = 5000;
/** The number of requests that each process serves during a wait. */
const REQUESTS_PER_WAIT = 4;
/** The number of incarnations in a crash loop. */
const RESTARTS = 6;
/** The interval at which a supervisor restarts the processes that have exited. */
const SUPERVISION_MS = 2000;

/** Imports the checkout in `root`, and returns a function that plays a story on it. */
export async function loadPlayer(root: string): Promise<(take: Take) => Promise<Outcome<keyof Harm>>> {
  const source = await loadSource(root);
  const testing: typeof import('../../../src/testing/index.ts') = await import(
    pathToFileURL(join(root, 'src/testing/index.ts')).href
  );
  return async ({ seed, variant, detail }) => {
    const story = drawStory(seed);
    const script = (stage: Stage): Promise<Outcome<keyof Harm>> => new Performance(stage, story).run();
    const { timeline = [], ...outcome } = await (story.stage === 'simulator'
      ? onSimulator(source, variant * 2 ** 32 + seed, script)
      : onTestClock(testing.testCluster, variant, script));
    return detail === undefined ? outcome : { ...outcome, timeline };
  };
}

class Performance {
  readonly #stage: Stage;
  readonly #story: Story;
  readonly #service: Service;
  readonly #startMs: number;
  readonly #timeline: string[] = [];

  constructor(stage: Stage, story: Story) {
    this.#stage = stage;
    this.#story = story;
    this.#service = new Service(stage, story);
    this.#startMs = stage.nowMs;
  }

  async run(): Promise<Outcome<keyof Harm>> {
    const { processes, work, count, intervalMs, stage } = this.#story;
    const service = this.#service;
    const [first] = (await this.#startSome(processes)) as [Instance];
    const { clock } = first.client.dispatcher.ports;
    const canRunTwice = work === 'schedules' && (stage === 'test clock' || intervalMs < RECOVERY_MS);
    await this.#wait(WARM_UP_MS + (canRunTwice ? 2 * intervalMs : 0));
    service.measure();
    service.counts.unservedMs = 0;
    service.counts.stoppedRuns = 0;
    const fromMs = clock.unixMs();
    this.#note('the event starts');
    await this.#perform();
    this.#note('the event is over');
    const toMs = clock.unixMs() + AFTERMATH_MS;
    service.measure();
    service.expectedShares = service.instances.size;
    await this.#wait(RECOVERY_MS);
    service.measure();
    const problems = [
      ...(service.unservedItems > 0
        ? [{ rule: 'served', text: `${service.unservedItems} items have no process` }]
        : []),
      ...(service.isUneven ? [{ rule: 'even', text: `the shares are ${service.shares.join(', ')}` }] : []),
      ...((await service.tryMirror()) ? [] : [{ rule: 'mirror', text: "the application's own mirror fails" }]),
    ];
    let lostRuns = 0;
    for (
      let period = Math.floor(fromMs / intervalMs) + 1;
      work === 'schedules' && period * intervalMs <= toMs;
      period += 1
    ) {
      const settled = new Set(service.completed.get(period * intervalMs));
      if (service.fatalTimes.has(period * intervalMs)) settled.add(0);
      lostRuns += count - settled.size;
    }
    const harm = { ...service.counts, lostRuns, watches: service.watches, memoryBytes: this.#stage.memoryBytes };
    return { harm, problems, timeline: this.#timeline };
  }

  async #perform(): Promise<void> {
    const { processes, events } = this.#story;
    const [{ type, ms, addsProcess }] = events;
    const service = this.#service;
    const initial = [...service.instances];
    switch (type) {
      case 'deployment':
        for (const instance of initial) {
          await service.start();
          await this.#wait(ms / processes);
          await service.stop(instance);
        }
        return;
      case 'broken canary':
      case 'stalled rollout': {
        const broken = await this.#startSome(type === 'broken canary' ? 1 : Math.min(processes, 3), 'broken');
        await this.#wait(ms);
        for (const instance of broken) await service.stop(instance);
        return;
      }
      case 'crash loop':
        for (let restarts = 0; restarts < RESTARTS; restarts += 1) {
          const instance = await service.start('crashing');
          await this.#wait(ms / RESTARTS);
          if (service.instances.has(instance)) await service.stop(instance);
        }
        return;
      case 'database outage':
        service.setDatabaseDown(true);
        await this.#wait(ms);
        service.setDatabaseDown(false);
        if (addsProcess) await service.start();
        return;
      case 'cluster outage':
        await Promise.all([this.#stage.interrupt(ms), this.#wait(ms)]);
        return;
      case 'scaling up':
        await this.#startSome(Math.min(processes, 3));
        return this.#wait(ms);
      case 'scaling down':
        for (const instance of initial.slice(0, Math.floor(processes / 2))) await service.stop(instance);
        return this.#wait(ms);
      case 'fatal job':
      case 'fatal job that stops':
        return this.#superviseFatalJob(ms);
      case 'broken majority': {
        const broken = initial.slice(0, Math.floor((2 * processes) / 3));
        for (const instance of broken) service.break(instance);
        await this.#wait(ms);
        for (const instance of broken) await service.stop(instance);
        await this.#startSome(broken.length);
        return;
      }
      case 'long runs':
      case 'nothing else':
        return this.#wait(ms);
    }
  }

  /** Makes a job fatal for `ms` from its next occurrence, and restarts the processes that it takes down. */
  async #superviseFatalJob(ms: number): Promise<void> {
    const { processes, intervalMs } = this.#story;
    const service = this.#service;
    service.hasFatalJob = true;
    // The story runs on the test clock, which shows the Unix time.
    await this.#wait(intervalMs - (this.#stage.nowMs % intervalMs));
    for (let elapsedMs = 0; elapsedMs <= ms; elapsedMs += SUPERVISION_MS) {
      service.hasFatalJob = elapsedMs < ms;
      await this.#stage.sleep(SUPERVISION_MS);
      await this.#startSome(processes - service.instances.size);
    }
  }

  async #startSome(count: number, health?: 'broken'): Promise<Instance[]> {
    const instances: Instance[] = [];
    while (instances.length < count) instances.push(await this.#service.start(health));
    return instances;
  }

  async #wait(ms: number): Promise<void> {
    for (let request = 0; request < REQUESTS_PER_WAIT; request += 1) {
      this.#service.serveRequests();
      await this.#stage.sleep(ms / REQUESTS_PER_WAIT);
      const runs = this.#service.completed.values().reduce((sum, { size }) => sum + size, 0);
      this.#note(`${runs} runs | ${this.#service.shares.join(' ')}`);
    }
  }

  #note(text: string): void {
    this.#timeline.push(`${((this.#stage.nowMs - this.#startMs) / 1000).toFixed(1).padStart(9)} s  ${text}`);
  }
}
