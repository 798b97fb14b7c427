/**
 * The work of one load generator thread, which runs many request loops on a single client and collects their
 * statistics.
 */
import { Prng } from '../../src/base/prng.ts';
import { type Client, connect } from '../../src/index.ts';
import { readSecretFile } from '../../src/io/fs/files.ts';
import { clockFrom } from './clock.ts';
import { type FlowHost, runFlow } from './flow.ts';
import { HistoryWriter } from './history-writer.ts';
import { type IncrementCounts, incrementsOf, noIncrements } from './increments.ts';
import { type Kind, Mix, parseMix } from './mix.ts';
import { Operations } from './operations.ts';
import type { LoadOptions } from './options.ts';
import { Pacer } from './pacer.ts';
import { RecordedRequests } from './recorded-requests.ts';
import { plainRequests } from './requests.ts';
import { type Counts, Tally } from './tally.ts';
import { Values } from './values.ts';
import { type Picker, pickerOf } from './zipf.ts';

const NS_PER_SECOND = 1e9;
/** This timeout allows for a node that is still starting, but reports a wrong address quickly. */
const CONNECT_TIMEOUT_MS = 2000;
/** When the run is stopped, requests in flight get this long to complete, which is slightly more than their timeout. */
const GRACE_MS = 6000;
/** The lease duration of the load generator's locks. It is also written to the history file. */
export const LEASE_MS = 10_000;

/** The parameters of a worker thread, as plain data. */
export interface ThreadTask {
  readonly thread: number;
  readonly options: LoadOptions;
  /** `process.hrtime.bigint()` at the beginning of the run. */
  readonly originNs: bigint;
  /** The ID of this load generator run. It is part of the keys of the counters that `--verify` increments. */
  readonly run: string;
  readonly skipLock: boolean;
}

export interface ThreadCounts {
  readonly counts: Counts;
  readonly increments: IncrementCounts;
  /** The time at which the thread's last loop ended. */
  readonly endedNs: number;
}

/** Connects a client. `role` becomes part of its name, which identifies it in listings of sessions. */
export async function connectTo({ endpoints, cluster, secretFile }: LoadOptions, role: string): Promise<Client> {
  return await connect(endpoints, {
    cluster,
    ...(secretFile === null ? {} : { secret: await readSecretFile(secretFile) }),
    name: `loadgen:${process.pid}:${role}`,
    connectTimeoutMs: CONNECT_TIMEOUT_MS,
    leaseMs: LEASE_MS,
  });
}

export class LoadThread implements FlowHost {
  readonly mix: Mix;
  readonly picker: Picker;
  /**
   * Schedules operations at the rate given by `--rate`. It is not created until `run()`, so that no operations become
   * overdue while the thread is starting.
   */
  pacer: Pacer | null = null;
  readonly nowNs: () => number;
  readonly #task: ThreadTask;
  readonly #client: Client;
  readonly #history: HistoryWriter | null;
  readonly #tally: Tally = new Tally();
  readonly #increments: IncrementCounts = noIncrements();
  readonly #owners: Set<RecordedRequests> = new Set();
  #opsLeft: number;
  #grace: NodeJS.Timeout | undefined;
  #isAborted = false;
  stopped = false;

  constructor(task: ThreadTask, client: Client) {
    const { options, thread, originNs } = task;
    const { threads, ops, history } = options;
    this.#task = task;
    this.#client = client;
    this.mix = new Mix(parseMix(options.mix));
    this.picker = pickerOf(options.keys, options.zipf);
    this.nowNs = clockFrom(originNs);
    this.#opsLeft = ops === null ? Infinity : Math.floor(ops / threads) + (thread < ops % threads ? 1 : 0);
    const path = `${history}.part-${thread}`;
    const ids = { writer: thread, writers: threads + 1 };
    this.#history = history === null ? null : new HistoryWriter({ path, nowNs: this.nowNs, ...ids });
  }

  /** Returns this thread's scheduler for `--rate`. With n threads, each one sends every nth operation of the run. */
  #pacer(slotNs: number): Pacer {
    const { thread, options } = this.#task;
    return new Pacer({
      firstNs: this.nowNs() + thread * slotNs,
      intervalNs: options.threads * slotNs,
      nowNs: this.nowNs,
      after: (delayMs, callback) => void setTimeout(callback, delayMs),
      isStopped: () => this.stopped,
    });
  }

  begin(): boolean {
    if (this.#opsLeft <= 0 || this.stopped) return false;
    this.#opsLeft -= 1;
    return true;
  }

  answered(kind: Kind, durationNs: number, accepted: boolean): void {
    this.#tally.answered(kind, durationNs, accepted);
  }

  failed(kind: Kind, error: unknown): void {
    if (!this.#isAborted) this.#tally.failed(kind, error);
  }

  /** Runs this thread's request loops until all have ended, closes the client, and returns the thread's statistics. */
  async run(): Promise<ThreadCounts> {
    const { options } = this.#task;
    if (options.rate !== null) this.pacer = this.#pacer(NS_PER_SECOND / options.rate);
    const revisions = options.mix.includes('cas') ? new BigUint64Array(options.keys) : null;
    await Promise.all(Array.from({ length: options.loops }, (_, loop) => this.#flow(loop, revisions)));
    const endedNs = this.nowNs();
    clearTimeout(this.#grace);
    this.#history?.close();
    await this.#client.close();
    return { counts: this.#tally.counts, increments: this.#increments, endedNs };
  }

  async #flow(loop: number, revisions: BigUint64Array | null): Promise<void> {
    const { thread, options, run, skipLock } = this.#task;
    const { valueBytes } = options;
    const [client, history] = [this.#client, this.#history];
    const owner = `${thread}.${loop}`;
    const random = new Prng(options.seed).fork(owner);
    const recorded = history === null ? null : new RecordedRequests({ client, history, owner, valueBytes });
    const requests = recorded ?? plainRequests(client);
    const values = new Values(1 + thread * options.loops + loop, valueBytes);
    const operations = new Operations({ requests, values, revisions });
    const increments = incrementsOf({ requests, random, counts: this.#increments, run, skipLock });
    if (recorded !== null) this.#owners.add(recorded);
    await runFlow(this, { random, operations, increments: options.verify ? increments : null });
    if (recorded !== null) this.#owners.delete(recorded);
  }

  /**
   * Stops the request loops after their current operation. An operation that is still in flight `GRACE_MS` later is
   * aborted and not counted.
   */
  stop(): void {
    this.stopped = true;
    this.#grace ??= setTimeout(() => {
      this.#isAborted = true;
      for (const owner of this.#owners) owner.leave();
      void this.#client.close();
    }, GRACE_MS);
  }

  progress(): { readonly operations: number; readonly errors: number } {
    return { operations: this.#tally.operations, errors: this.#tally.errors };
  }
}
