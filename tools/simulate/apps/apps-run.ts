/**
 * Adds three processes with schedules and distributed items to a run (`--sick apps`). One of them is sick, all are
 * paused, killed and redeployed at random, and an operator pauses, resumes and runs the schedules.
 */
import type { Prng } from '../../../src/base/prng.ts';
import { KeyvalError } from '../../../src/errors.ts';
import type { Node } from '../../../src/node/node.ts';
import { chance, pick, spread } from '../../../src/testing/cluster/swarm.ts';
import { SideClient } from '../combined/side-client.ts';
import { Ledger } from '../coordination/ledger.ts';
import { RunPart } from '../scenario/run-part.ts';
import type { Workload } from '../scenario/workload.ts';
import { AILMENTS, type Ailment, App, Callbacks, VERSIONS, type Version } from './app.ts';
import { ScheduleModel } from './schedule-model.ts';

const SCHEDULES = ['apps/{billing}', 'apps/{report}'];
const SUPERVISE_MS = 500;
/** The probability that a process has a fault in one such interval. */
const FAULT_PROBABILITY = 0.04;
/**
 * The time within which items and schedules must make progress after the faults. This covers the expiry of sessions,
 * the wait for old leases (R9) and the backoff of failing items.
 */
const RECOVERY_MS = 120_000;

export class AppsRun extends RunPart {
  readonly #random: Prng = this.world.random('apps');
  readonly #ledger: Ledger;
  readonly #schedules: readonly ScheduleModel[];
  readonly #callbacks: Callbacks = new Callbacks();
  readonly #apps: Set<App> = new Set();
  /** The schedules for which the operator has not yet seen a manual run succeed after the faults. */
  readonly #operated: Set<ScheduleModel> = new Set();
  #isFinished = false;

  /** Call this constructor before the first simulated node starts. */
  constructor(load: Workload) {
    super(load);
    this.#ledger = new Ledger(load.names, load.cluster.settings.partitions);
    this.#schedules = SCHEDULES.map((name) => new ScheduleModel(load, this.#ledger, name));
  }

  started(node: Node): void {
    this.#ledger.started(node);
  }

  start(): void {
    this.#deploy(pick(this.#random, VERSIONS), pick(this.#random, AILMENTS));
    for (const version of VERSIONS) this.#deploy(version, null);
    const operator = new SideClient(this.load);
    for (const model of this.#schedules) void this.#operate(operator, model);
    this.#supervise();
  }

  #deploy(version: Version, ailment: Ailment | null): void {
    const app = new App(this.load, this.#callbacks, version, ailment);
    this.#apps.add(app);
    app.start(this.#schedules);
  }

  /**
   * Replaces the processes that have ended, and injects faults into the others. A crash loop ends with the workload.
   */
  #supervise(): void {
    if (this.#isFinished) return;
    const { running } = this.load;
    for (const app of [...this.#apps]) {
      if (running && app.process.state === 'running' && chance(this.#random, FAULT_PROBABILITY)) this.#harm(app);
      if (app.process.state !== 'dead') continue;
      this.#apps.delete(app);
      if (running || app.ailment === null) this.#deploy(pick(this.#random, VERSIONS), app.ailment);
    }
    this.world.schedule(null, SUPERVISE_MS, () => this.#supervise());
  }

  #harm(app: App): void {
    const random = this.#random;
    const fault = pick(random, ['kill', 'deploy', 'pause']);
    if (fault === 'kill') app.crash(chance(random, 0.5));
    else if (fault === 'deploy') void app.shutDown();
    else {
      this.world.trace.line(app.name, 'is paused');
      app.process.pause();
      this.world.schedule(null, spread(random, 500, 6000), () => app.process.resume(chance(random, 0.5)));
    }
  }

  /** Sends random commands while the workload runs. Then it resumes the schedule and runs it until that succeeds. */
  async #operate(side: SideClient, model: ScheduleModel): Promise<void> {
    const { random } = side;
    const { name } = model;
    const admin = side.client.admin();
    const send = async <T>(kind: string, request: Promise<T>): Promise<T | null> => {
      const result = await side.attempt(kind, request);
      this.world.trace.line(side.name, `${kind} ${name}: ${result instanceof Error ? result : JSON.stringify(result)}`);
      return result instanceof KeyvalError ? null : result;
    };
    const resume = (): Promise<unknown> => {
      model.onResumeSent();
      return send('resumeSchedule', admin.resumeSchedule(name));
    };
    const request = async (): Promise<void> => {
      await side.sleep(spread(random, 100, 4000));
      const scheduledAtMs = pick(random, [null, model.last, model.last, model.manual])?.scheduledAtMs;
      const isPast = (scheduledAtMs ?? 0) <= side.process.clock.unixMs();
      if (!isPast || !chance(random, 0.5)) return;
      // The time may be that of a manual run which never started, or of a run whose record is lost.
      const ifUnknown = (error: Error): unknown =>
        error.message.includes('has no occurrence at') ? error.message : Promise.reject(error);
      await send('runSchedule', admin.runSchedule(name, { scheduledAtMs }).catch(ifUnknown));
    };
    this.#operated.add(model);
    while (this.load.running) {
      await request();
      if (chance(random, 0.6)) continue;
      await send('pauseSchedule', admin.pauseSchedule(name).then(model.onPauseSent()));
      await request();
      await resume();
    }
    while ((await resume()) === null) await side.sleep(SUPERVISE_MS);
    const sinceMs = side.process.clock.unixMs();
    while (model.manual?.result !== 'succeeded' || model.manual.requestedAtMs < sinceMs) {
      await send('runSchedule', admin.runSchedule(name));
      await side.sleep(2000);
    }
    this.#operated.delete(model);
  }

  /**
   * Checks that healthy processes run every schedule and own all of their items, although the sick one still throws or
   * hangs. Call it when the faults have ended and the workload has stopped.
   */
  async finish(): Promise<void> {
    const sinceMs = this.world.startUnixMs + this.world.nowMs;
    // An item's callback that hangs looks like one that works, until the item has to move.
    for (const app of this.#apps) if (app.ailment === 'hangs') app.giveUpItems();
    await this.runUntil('item makes no progress', RECOVERY_MS, () => {
      const items = [...this.#apps].flatMap(({ ailment, version }) => (ailment === null ? version.items : []));
      const item = items.find((one) => !this.#callbacks.appsAt(one).some(({ ailment }) => ailment === null));
      return item === undefined ? null : `no healthy process owns '${item}'`;
    });
    await this.runUntil('schedule makes no progress', RECOVERY_MS, () => {
      const late = this.#schedules.find((model) => model.succeededAtMs < sinceMs || this.#operated.has(model));
      return late ? `'${late.name}' has ${JSON.stringify({ last: late.last, manual: late.manual })}` : null;
    });
    this.#isFinished = true;
    for (const app of this.#apps) app.crash(false);
  }
}
