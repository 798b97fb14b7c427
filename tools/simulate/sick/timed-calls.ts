/**
 * A client with default options that holds a lock in every partition and makes calls at a fixed rate, whether or not
 * earlier calls have returned. It times each call, and records its reads and writes for the linearizability checker.
 */
import type { Lock } from '../../../src/client/locks/lock.ts';
import type { SimClient } from '../../../src/testing/cluster/sim-cluster.ts';
import { digits, percentile } from '../../figures.ts';
import { type Fields, readAnswer } from '../scenario/recorder.ts';
import { RunPart } from '../scenario/run-part.ts';

export interface Call {
  readonly kind: 'put' | 'get' | 'lock';
  readonly partition: number;
  readonly startMs: number;
  /** The time at which the call succeeded. It is infinite for a call that is pending or has failed. */
  doneMs: number;
  error: string | null;
}

/** The cycle of calls. Its length is coprime to the number of partitions, so that each partition gets every kind. */
const KINDS = ['put', 'get', 'put', 'get', 'put', 'get', 'lock'] as const;
/** The number of keys that the calls cycle through. It is high because calls on one key wait for each other (R29). */
const KEYS = 1120;
const LONG_LEASE_MS = 30_000;

export class TimedCalls extends RunPart {
  readonly calls: Call[] = [];
  readonly locks: Lock[] = [];
  readonly #sim: SimClient = this.cluster.addClient();
  readonly #tags: readonly string[] = this.load.names.tagsByPartition('timed');
  /** The key of each partition's most recently acknowledged put. */
  readonly #written: string[] = [];
  #locker: SimClient = this.#sim;
  #isStopped = false;

  #keyIn(partition: number, name: string): string {
    return `${this.load.names.of(this.#tags[partition] as string)}/${name}`;
  }

  /** Acquires the locks and starts the calls. */
  async start(callsPerSecond: number): Promise<void> {
    for (const partition of this.#tags.keys())
      void this.load.attempt('acquire', async () =>
        this.locks.push(await this.#sim.client.lock(this.#keyIn(partition, 'held'))),
      );
    await this.runUntil('progress', 10_000, () =>
      this.locks.length < this.#tags.length ? 'a free lock was not granted' : null,
    );
    const next = (): void => {
      if (this.#isStopped) return;
      void this.#call(this.calls.length);
      this.world.schedule(this.#sim.process, 1000 / callsPerSecond, next);
    };
    next();
  }

  /** Makes further lock calls use a longer lease, which each primary must first record in the cluster map (L15). */
  useLongLeases(): void {
    this.#locker = this.cluster.addClient({ leaseMs: LONG_LEASE_MS });
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Runs the simulation for `forMs`, and returns the calls that started in that time once they have all ended. */
  async measure(forMs: number): Promise<Call[]> {
    const first = this.calls.length;
    await this.world.run(forMs);
    const calls = this.calls.slice(first);
    await this.runUntil('progress', 40_000, () => (calls.some(isPending) ? 'a call is still pending' : null), 50);
    return calls;
  }

  async #call(index: number): Promise<void> {
    const kind = KINDS[index % KINDS.length] as Call['kind'];
    const partition = index % this.#tags.length;
    const call: Call = { kind, partition, startMs: this.world.nowMs, doneMs: Number.POSITIVE_INFINITY, error: null };
    this.calls.push(call);
    try {
      await this.#send(call, index);
      call.doneMs = this.world.nowMs;
    } catch (error) {
      call.error = String(error);
    }
  }

  async #send({ kind, partition }: Call, index: number): Promise<void> {
    const { client } = this.#sim;
    const key = this.#keyIn(partition, `k${index % KEYS}`);
    if (kind === 'lock') {
      const lock = await this.#locker.client.lock(this.#keyIn(partition, `lock${index}`));
      void this.load.attempt('release', () => lock.release());
    } else if (kind === 'get') {
      const read = this.#written[partition] ?? key;
      await this.#record(index, kind, read, {}, client.getEntry(read).then(readAnswer));
    } else {
      const reply = client.put(key, `${index}`).then((revision) => ({ ver: `${revision}` }));
      await this.#record(index, kind, key, { v: `${index}` }, reply);
      this.#written[partition] = key;
    }
  }

  async #record(index: number, kind: string, key: string, request: Fields, reply: Promise<Fields>): Promise<void> {
    const { recorder } = this.load;
    const recorded = recorder.call(`${this.#sim.process.name}/${index}`, kind, key, request);
    try {
      recorder.answered(recorded, await reply);
    } catch (error) {
      recorder.failed(recorded, error);
      throw error;
    }
  }
}

function isPending({ doneMs, error }: Call): boolean {
  return error === null && !Number.isFinite(doneMs);
}

/** Returns a percentile of the latencies of one kind of call. A failed call counts as infinitely slow. */
export function latencyMsOf(calls: readonly Call[], kind: Call['kind'], percent: number): number {
  return percentile(
    calls.filter((call) => call.kind === kind).map(({ startMs, doneMs }) => doneMs - startMs),
    percent,
  );
}

/**
 * Returns the longest time from the start of a call until that call or a later one of the same kind succeeded in its
 * partition. `calls` must be in the order of their start.
 */
export function gapMsOf(calls: readonly Call[]): number {
  const nextDoneMs = new Map<string, number>();
  let gapMs = 0;
  for (const { kind, partition, startMs, doneMs } of calls.toReversed()) {
    const lane = `${kind} ${partition}`;
    const servedMs = Math.min(doneMs, nextDoneMs.get(lane) ?? doneMs);
    nextDoneMs.set(lane, servedMs);
    gapMs = Math.max(gapMs, servedMs - startMs);
  }
  return gapMs;
}

export function latencyText(ms: number): string {
  if (Number.isNaN(ms)) return '-';
  return ms === Number.POSITIVE_INFINITY ? '∞' : digits(ms);
}

/** Returns one line for each simulated second, with the latencies of the calls that started in it. */
export function timelineOf(calls: readonly Call[]): string[] {
  const ended = calls.filter((call) => !isPending(call));
  return [...Map.groupBy(ended, ({ startMs }) => Math.floor(startMs / 1000))].map(([second, some]) => {
    const cells = [...new Set(KINDS)].map((kind) =>
      `${kind} ${[50, 100].map((percent) => latencyText(latencyMsOf(some, kind, percent))).join(' / ')}`.padEnd(20),
    );
    const errors = some.flatMap(({ error }) => error ?? []);
    const failures = errors.length === 0 ? '' : `${errors.length} failed: ${errors[0]}`;
    return `${`${second}`.padStart(3)} s, p50 / max in ms: ${cells.join(' ')} ${failures}`.trimEnd();
  });
}
