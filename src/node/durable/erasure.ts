/**
 * Erases deleted values from this node's local store when the cluster map requests it (S41). It waits until the store
 * has every earlier delete, drives the store's steps, and reports the progress.
 */
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import { type LocalStore, StoreError } from '../../durable/store-port.ts';
import { AGE_UNKNOWN } from '../../protocol/client-codec.ts';
import type { ErasureAnswer } from '../../protocol/cluster-facts.ts';
import type { NodeContext } from '../context.ts';
import type { StaleReads } from '../partition/stale-reads.ts';
import type { DurablePartition } from './durable-partition.ts';
import type { OwnStore } from './own-store.ts';

/** After an erasure, a node rests for this many times its duration, so that requests cannot keep its disk busy. */
const REST_FACTOR = 3;
const RETRY_MS = 5000;
/** The least time between two commands of a kind that a node proposes for users without the `admin` permission. */
const PROPOSAL_MS = { erase: 1000, purge: 100 } as const;
const BLOCKED = 'another program has a transaction open on its store, or its change log is being repaired';

interface Request {
  /** The version of the cluster map that contains the request. */
  readonly version: number;
  readonly own: OwnStore | null;
  /** When this node first saw the request. The deletes were acknowledged before that. */
  readonly seenAtMs: number;
  /** The log position that each replica's copy must reach. It is set once the replica has applied the deletes. */
  readonly targets: WeakMap<DurablePartition, number>;
  isRunning: boolean;
  /** What the request last had to wait for, until it makes progress. */
  obstacle: string | null;
  /** The error of the last failed attempt. */
  failure: string | null;
}

export class Erasure {
  readonly #context: NodeContext;
  readonly #ages: StaleReads;
  #pending: Request | null = null;
  #completed: Request | null = null;
  #files: readonly string[] = [];
  #restsUntilMs = 0;
  readonly #proposedAtMs = { erase: Number.NEGATIVE_INFINITY, purge: Number.NEGATIVE_INFINITY };

  constructor(context: NodeContext, ages: StaleReads) {
    this.#context = context;
    this.#ages = ages;
  }

  get status(): ErasureAnswer {
    const pending = this.#pending;
    const obstacle = pending && (pending.own?.session.failure ?? pending.failure ?? pending.obstacle);
    return { erased: this.#completed?.version ?? 0, obstacle, files: this.#files };
  }

  /** Returns true if a restricted user's request may be proposed now, and counts it. */
  admitProposal(kind: 'erase' | 'purge'): boolean {
    const { nowMs } = this.#context;
    if (nowMs - this.#proposedAtMs[kind] < PROPOSAL_MS[kind]) return false;
    this.#proposedAtMs[kind] = nowMs;
    return true;
  }

  /** `own` is the local store that the cluster uses, if any. A pending request is completed before a newer one starts. */
  tick({ erasure, settings }: ClusterMap, own: OwnStore | null, partitions: readonly DurablePartition[]): void {
    const { nowMs, stopping } = this.#context;
    if (erasure === undefined || stopping || nowMs < this.#restsUntilMs) return;
    const { version } = erasure;
    if (this.#completed?.own !== own) this.#completed = null;
    if (this.#completed?.version === version) return;
    if (this.#pending?.own !== own) {
      const targets = new WeakMap<DurablePartition, number>();
      this.#pending = { version, own, seenAtMs: nowMs, targets, isRunning: false, obstacle: null, failure: null };
    }
    const request = this.#pending;
    if (request.isRunning) return;
    const obstacle = own && this.#findUnstored(request, own, partitions);
    if (obstacle === null) void this.#run(request, `${settings.clusterId} ${request.version}`);
    else request.obstacle = obstacle;
  }

  /** Returns why the store may still lack one of the deletes, or null if it has them all. */
  #findUnstored({ seenAtMs, targets }: Request, own: OwnStore, partitions: readonly DurablePartition[]): string | null {
    const { session, writer } = own;
    const { nowMs, replicas } = this.#context;
    let obstacle: string | null = null;
    for (const partition of partitions) {
      const ageMs = this.#ages.ageMs(partition.id);
      if (ageMs !== AGE_UNKNOWN && ageMs < nowMs - seenAtMs && !targets.has(partition))
        targets.set(partition, partition.notes.lastChange);
      const target = targets.get(partition);
      if (target === undefined) obstacle ??= `its replica of partition ${partition.id} is not in sync`;
      else if ((writer.markOf(partition)?.position ?? -1) < target)
        obstacle ??= `its store lags behind in partition ${partition.id}`;
    }
    for (const id of session.copies.keys())
      if (!replicas[id]) obstacle ??= `it retains its old copy of partition ${id} until other nodes have stored theirs`;
    return session.knowsCopies ? obstacle : 'its store is not open';
  }

  async #run(request: Request, id: string): Promise<void> {
    const context = this.#context;
    const startedMs = context.nowMs;
    const rest = (minMs: number): void => {
      this.#restsUntilMs = context.touch() + Math.max(minMs, REST_FACTOR * (context.nowMs - startedMs));
    };
    request.isRunning = true;
    try {
      if (request.own !== null && !(await this.#erase(request, request.own, id))) return;
      this.#files = (await context.ports.findLeftFiles?.(request.own !== null)) ?? [];
      if (this.#pending === request) [this.#completed, this.#pending] = [request, null];
      rest(0);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      if (request.failure !== error.message && !context.stopping)
        context.log.write('warn', 'store cannot be erased', { why: error.message });
      request.failure = error.message;
      rest(RETRY_MS);
    } finally {
      request.isRunning = false;
    }
  }

  /** Returns true once the store is erased, and false if a later tick must continue. */
  async #erase(request: Request, own: OwnStore, id: string): Promise<boolean> {
    const store = own.session.store as LocalStore;
    if (!(await own.runNext(() => store.startErasure(id)))) return true;
    while (this.#pending === request && own.session.isOpen && !this.#context.stopping) {
      const progress = await store.continueErasure(id);
      request.obstacle = progress === 'blocked' ? BLOCKED : null;
      if (progress === 'done') this.#context.log.write('info', 'store erased', { store: store.name });
      if (progress !== 'more') return progress === 'done';
    }
    return false;
  }
}
