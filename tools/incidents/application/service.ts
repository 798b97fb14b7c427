/** The processes of an application, which count the harm that they see. The newest release must have every call. */
import type { Client } from '../../../src/client/client.ts';
import type { ScheduledRun } from '../../../src/client/recipes/schedule.ts';
import { POLL } from '../../../src/protocol/opcode.ts';
import { delay } from '../../../src/waiting.ts';
import type { Stage } from './stages.ts';
import type { Story } from './story.ts';

/** The callbacks of a broken process throw, and those of a crashing one kill it. */
export type Health = 'healthy' | 'broken' | 'crashing';

export interface Instance {
  readonly client: Client;
  health: Health;
  /** For each item that the process works on, the function that fails its callback. */
  readonly items: Set<(error: Error) => void>;
  /** The number of scheduled runs in progress. */
  runs: number;
}

const LATE_MS = 5000;
const CACHE_TTL_MS = 60_000;
/** How long a fatal job runs before its error, and how long the handler of that error waits for `close`. */
const FATAL = { afterMs: 50, timeoutMs: 1000 } as const;

export class Service {
  readonly instances: Set<Instance> = new Set();
  /** The completed runs, by the time of the occurrence and the number of the schedule. */
  readonly completed: Map<number, Set<number>> = new Map();
  /** The occurrences for which the first schedule has taken down a process. They do not count as lost. */
  readonly fatalTimes: Set<number> = new Set();
  readonly counts = {
    repeatedRuns: 0,
    lateRuns: 0,
    fatalStarts: 0,
    stoppedRuns: 0,
    unservedMs: 0,
    unevenMs: 0,
    queries: 0,
    failedCalls: 0,
    requests: 0,
  };
  /** The number of processes that should have equal shares of the items, or 0 while the event lasts. */
  expectedShares = 0;
  /** While this is true, each run of the first schedule takes down its process. */
  hasFatalJob = false;
  readonly #stage: Stage;
  readonly #story: Story;
  #isDatabaseDown = false;
  #measuredAtMs: number;

  constructor(stage: Stage, story: Story) {
    this.#stage = stage;
    this.#story = story;
    this.#measuredAtMs = stage.nowMs;
  }

  get shares(): number[] {
    return Array.from(this.instances, ({ items }) => items.size);
  }

  get unservedItems(): number {
    const { work, count, badItems } = this.#story;
    return work === 'items' ? Math.max(0, count - badItems - this.shares.reduce((sum, share) => sum + share, 0)) : 0;
  }

  /** True if a process has more than one and a half times its share of the items. */
  get isUneven(): boolean {
    const fair = Math.ceil(this.#story.count / this.expectedShares);
    return this.shares.some((share) => share > 1.5 * fair);
  }

  get watches(): number {
    const requests = [...this.instances].flatMap(({ client }) =>
      client.dispatcher.links.flatMap((link) => [...link.pending]),
    );
    return requests.filter(({ opcode }) => opcode === POLL).length;
  }

  /** Adds the time since the last call to the items' harms. Call it before the shares change. */
  measure(): void {
    const elapsedMs = this.#stage.nowMs - this.#measuredAtMs;
    if (elapsedMs === 0) return;
    this.#measuredAtMs += elapsedMs;
    this.counts.unservedMs += (elapsedMs * this.unservedItems) / this.#story.count;
    if (this.isUneven) this.counts.unevenMs += elapsedMs;
  }

  async start(health: Health = 'healthy'): Promise<Instance> {
    const { work, count, intervalMs, atMostOnce, retryDelayMs } = this.#story;
    const client = await this.#stage.connect();
    const instance: Instance = { client, health, items: new Set(), runs: 0 };
    this.instances.add(instance);
    const { dispatcher } = client;
    const submit = dispatcher.submit.bind(dispatcher);
    dispatcher.submit = (operation): void => {
      this.counts.requests += 1;
      submit(operation);
    };
    const onError = (): void => undefined;
    client.on('warning', onError);
    const numbers = Array.from({ length: count }, (_, number) => number);
    const options = {
      everyMs: intervalMs,
      atMostOnce,
      onError,
      ...(retryDelayMs && { retryDelaysMs: [retryDelayMs] }),
    };
    const calls =
      work === 'items'
        ? [
            client.distribute('sync', numbers, { onError }, (item, { signal }) =>
              this.#workOnItem(instance, item, signal),
            ),
          ]
        : numbers.map((number) =>
            client.schedule(`job/${number}`, options, (run) => this.#runJob(instance, number, run)),
          );
    for (const call of calls) void this.#count(instance, call);
    return instance;
  }

  /** Stops a process. If runs take time, it waits up to one interval for a moment at which one is in progress. */
  async stop(instance: Instance): Promise<void> {
    const { runMs, intervalMs } = this.#story;
    for (let ms = 0; runMs > 0 && instance.runs === 0 && ms < intervalMs; ms += runMs / 2)
      await this.#stage.sleep(runMs / 2);
    this.#forget(instance);
    await instance.client.close();
  }

  setDatabaseDown(isDown: boolean): void {
    this.#isDatabaseDown = isDown;
    if (!isDown) return;
    for (const { items } of this.instances) for (const fail of items) fail(new Error('the database is down'));
  }

  break(instance: Instance): void {
    instance.health = 'broken';
    for (const fail of instance.items) fail(new Error('the process is broken'));
  }

  /** Lets every process read a cached value, as a request does. */
  serveRequests(): void {
    const query = (): string => `${++this.counts.queries}`;
    for (const instance of this.instances)
      void this.#count(instance, instance.client.cached('price', { ttlMs: CACHE_TTL_MS }, query));
  }

  /** Opens and closes a mirror in one process. Returns false if that has failed. */
  async tryMirror(): Promise<boolean> {
    const [instance] = this.instances;
    return (
      instance === undefined ||
      this.#count(
        instance,
        instance.client.mirror('flags/').then((mirror) => mirror.close()),
      )
    );
  }

  async #count(instance: Instance, call: Promise<unknown>): Promise<boolean> {
    try {
      await call;
      return true;
    } catch {
      if (this.instances.has(instance)) this.counts.failedCalls += 1;
      return false;
    }
  }

  #forget(instance: Instance): void {
    this.measure();
    this.instances.delete(instance);
  }

  /** Returns null if the process can work, and otherwise the result of its callback. */
  #failureOf(instance: Instance): Promise<never> | null {
    if (instance.health === 'broken' || this.#isDatabaseDown) return Promise.reject(new Error('the query has failed'));
    if (instance.health === 'healthy') return null;
    this.#forget(instance);
    this.#stage.crash(instance.client);
    return new Promise(() => undefined);
  }

  /** Runs a job whose error reaches the process's handler, which closes the client and exits. */
  async #runFatalJob(instance: Instance, { scheduledAt, signal }: ScheduledRun): Promise<never> {
    const { client } = instance;
    this.counts.fatalStarts += 1;
    this.fatalTimes.add(scheduledAt.getTime());
    client.dispatcher.ports.timers.after(FATAL.afterMs, () => {
      this.#forget(instance);
      void client.close({ timeoutMs: FATAL.timeoutMs }).then(() => this.#stage.crash(client));
    });
    return new Promise((_, reject) => {
      if (this.#story.events[0].type === 'fatal job that stops')
        signal.addEventListener('abort', () => reject(signal.reason));
    });
  }

  async #runJob(instance: Instance, number: number, run: ScheduledRun): Promise<void> {
    if (number === 0 && this.hasFatalJob) return this.#runFatalJob(instance, run);
    const failure = this.#failureOf(instance);
    if (failure !== null) return failure;
    const { clock, timers } = instance.client.dispatcher.ports;
    const timeMs = run.scheduledAt.getTime();
    const isLate = clock.unixMs() - timeMs > LATE_MS;
    if (this.#story.runMs > 0) {
      run.signal.throwIfAborted();
      instance.runs += 1;
      await new Promise<void>((resolve) => timers.after(this.#story.runMs, resolve));
      instance.runs -= 1;
    }
    const numbers = this.completed.get(timeMs) ?? new Set();
    if (numbers.has(number)) this.counts.repeatedRuns += 1;
    else if (isLate) this.counts.lateRuns += 1;
    this.completed.set(timeMs, numbers.add(number));
  }

  async #workOnItem(instance: Instance, item: number, signal: AbortSignal): Promise<void> {
    const { badItems, failureMs } = this.#story;
    try {
      if (item < badItems && instance.health !== 'crashing') throw new Error('the item is bad');
      await (this.#failureOf(instance) ?? this.#serveItem(instance, signal));
    } catch (error) {
      if (failureMs > 0) await delay(instance.client.dispatcher.ports.timers, failureMs, signal);
      if (!signal.aborted) throw error;
    }
  }

  /** Resolves when `signal` aborts, and rejects if the process or the database fails before that. */
  async #serveItem(instance: Instance, signal: AbortSignal): Promise<void> {
    if (signal.aborted) return;
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    signal.addEventListener('abort', () => resolve());
    this.measure();
    instance.items.add(reject);
    await promise.finally(() => {
      this.measure();
      instance.items.delete(reject);
    });
    if (this.instances.has(instance)) this.counts.stoppedRuns += 1;
  }
}
