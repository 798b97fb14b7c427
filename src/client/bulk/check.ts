/**
 * Implements `Client.check`, which verifies that the replicas of a partition hold the same data without blocking
 * writers.
 *
 * The client requests a digest from every replica at a common revision, starting with the primary's current one. If
 * concurrent writes have already moved a replica past that revision, the client retries with a future revision, and
 * each replica computes its digest when it gets there.
 */

import { maxBigInt } from '../../base/int64.ts';
import { KeyvalError } from '../../errors.ts';
import type { MemberFacts, PartitionFacts } from '../../protocol/cluster-facts.ts';
import { ClusterAdmin } from '../admin/cluster-admin.ts';
import type { AdminView } from '../admin/schedules.ts';
import type { NodeLink } from '../connection/node-link.ts';
import type { Bounds } from '../requests/body-request.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { digestOfReplica, type ReplicaDigest } from './digest.ts';

/** The state of one replica at the revision at which a partition's replicas were compared. */
export interface CheckedReplica {
  /** The address of the node that hosts the replica. */
  readonly node: string;
  /** True if the replica is the partition's primary. */
  readonly primary: boolean;
  /** The number of keys in the replica. */
  readonly keys: number;
  /** The digest of the replica's contents, in hexadecimal. */
  readonly digest: string;
}

/** The result of comparing the replicas of one partition. */
export interface PartitionCheck {
  /** The number of the partition. */
  readonly partition: number;
  /** Whether the replicas hold the same data. `unknown` means that not all of them could be compared; see `reason`. */
  readonly verdict: 'same' | 'differs' | 'unknown';
  /** The revision at which the replicas were compared, or 0n if no comparison took place. */
  readonly revision: bigint;
  /** The replicas that were compared. */
  readonly replicas: readonly CheckedReplica[];
  /** The reason why some replicas could not be compared, or null if all were. */
  readonly reason: string | null;
}

/** How long a replica may wait to reach the requested revision before it replies without a digest. */
const WAIT_MS = 1000;
const ATTEMPTS = 8;
/**
 * The minimum number of operations by which a retry aims ahead of the furthest replica. The distance grows to at least
 * twice the amount by which the previous target was overshot.
 */
const AHEAD_MIN = 16;
/** A node that has not replied within this time is skipped for the remaining partitions. */
const SILENT_MS = 1000;
const TOO_FAST = 'the write rate is too high to compare all replicas at the same revision';
const REPLICA_MOVED = 'a replica has moved since the check started, so run the check again';

type Reply = { readonly link: NodeLink } & (
  | { readonly kind: 'digest'; readonly digest: ReplicaDigest }
  | { readonly kind: 'none' }
  | { readonly kind: 'failed'; readonly error: KeyvalError }
);

/** The nodes that timed out earlier in the check, each with its error. */
type Silent = Map<NodeLink, KeyvalError>;

class PartitionChecker {
  readonly #dispatcher: Dispatcher;
  readonly #partition: number;
  readonly #bounds: Bounds;
  readonly #scope: CheckScope;
  readonly #silent: Silent;

  constructor(dispatcher: Dispatcher, partition: number, bounds: Bounds, scope: CheckScope, silent: Silent) {
    this.#dispatcher = dispatcher;
    this.#partition = partition;
    this.#bounds = bounds;
    this.#scope = scope;
    this.#silent = silent;
  }

  get #leftMs(): number {
    return this.#bounds.deadlineMs - this.#dispatcher.ports.clock.monotonicMs();
  }

  async check(): Promise<PartitionCheck> {
    let ahead = AHEAD_MIN;
    let target = 0n;
    let replies: readonly Reply[] = [];
    for (let attempt = 0; attempt < ATTEMPTS && (attempt === 0 || this.#leftMs > 0); attempt += 1) {
      const primary = this.#primary;
      if (primary === null) return this.#unknown([], 'the partition currently has no primary');
      const began = target === 0n ? await this.#queryReplica(primary, 0n) : null;
      if (began?.kind === 'none' && primary !== this.#primary) continue;
      if (began !== null && began.kind !== 'digest') return this.#withoutPrimary(began);
      const at = began?.digest.revision ?? target;
      replies = [...(began === null ? [] : [began]), ...(await this.#queryReplicas(at, began?.link))];
      if (digestsOf(replies).every(({ state }) => state === 'digest')) return this.#compare(replies, at);
      const furthest = furthestRevision(replies);
      // No replica reached the target, so writes have paused. The next attempt uses the primary's current revision.
      if (furthest < at) target = 0n;
      else {
        ahead = Math.max(ahead * 2, Number(furthest - at) * 2);
        target = furthest + BigInt(ahead);
      }
    }
    return this.#unknown(replies, describeLag(replies) ?? TOO_FAST);
  }

  /** Compares the backups at their current revision. The primary is not serving, so no writes are changing them. */
  async #withoutPrimary(primary: Reply): Promise<PartitionCheck> {
    const backups = await this.#queryReplicas(0n, primary.link);
    const at = furthestRevision(backups);
    const replies = backups.map((one): Reply => {
      if (one.kind !== 'digest' || one.digest.revision === at) return one;
      const error = new KeyvalError(
        'KV_NO_QUORUM',
        'this replica lags behind another replica, and the primary cannot send the missing writes',
      );
      return { link: one.link, kind: 'failed', error };
    });
    if (digestsOf(replies).length < 2) return this.#unknown([primary, ...replies]);
    return this.#compare([primary, ...replies], at);
  }

  /**
   * The connection to the partition's current primary, which can change during the check. Null if there is no primary.
   */
  get #primary(): NodeLink | null {
    return this.#dispatcher.router.linkOf(this.#partition);
  }

  /** Queries all replicas except `queried`, which has replied already and may no longer be the primary. */
  #queryReplicas(revision: bigint, queried?: NodeLink): Promise<Reply[]> {
    const primary = this.#primary;
    const links = this.#dispatcher.router.links.filter(
      (link) => link !== queried && (link === primary || this.#scope.includes(link.endpoint, this.#partition)),
    );
    return Promise.all(links.map((link) => this.#queryReplica(link, revision)));
  }

  async #queryReplica(link: NodeLink, revision: bigint): Promise<Reply> {
    const leftMs = this.#leftMs;
    try {
      const known = this.#silent.get(link) ?? (link.up ? null : link.lastError);
      if (known !== null) throw known;
      const waitMs = Math.min(WAIT_MS, Math.max(1, leftMs / 2));
      const digest = await digestOfReplica(this.#dispatcher, link, this.#partition, revision, waitMs, this.#bounds);
      if (digest.revision === 0n) throw new KeyvalError('KV_NO_QUORUM', NOTHING_TEXT);
      return { link, kind: 'digest', digest };
    } catch (error) {
      if (!(error instanceof KeyvalError) || error.code === 'KV_ABORTED' || error.code === 'KV_FORBIDDEN') throw error;
      if (error.code === 'KV_DEADLINE' && leftMs >= SILENT_MS) this.#silent.set(link, error);
      const isRequired = link === this.#primary || this.#scope.requires(link.endpoint, this.#partition);
      return error.code === 'KV_MOVED' || !isRequired ? { link, kind: 'none' } : { link, kind: 'failed', error };
    }
  }

  #compare(replies: readonly Reply[], revision: bigint): PartitionCheck {
    const replicas = this.#replicas(replies);
    const [first] = replicas;
    const same = replicas.every(({ digest, keys }) => digest === first?.digest && keys === first.keys);
    const isIncomplete = replicas.length < this.#scope.replicaCountOf(this.#partition);
    const reason = reasonOf(replies) ?? (isIncomplete ? REPLICA_MOVED : null);
    const verdict = !same ? 'differs' : reason !== null ? 'unknown' : 'same';
    return { partition: this.#partition, verdict, revision, replicas, reason };
  }

  #unknown(replies: readonly Reply[], why: string | null = null): PartitionCheck {
    const reason = reasonOf(replies) ?? why;
    return { partition: this.#partition, verdict: 'unknown', revision: 0n, replicas: [], reason };
  }

  #replicas(replies: readonly Reply[]): CheckedReplica[] {
    const primary = this.#primary;
    return replies.flatMap((reply) => {
      if (reply.kind !== 'digest') return [];
      const { keys, digest } = reply.digest;
      return [{ node: reply.link.endpoint, primary: reply.link === primary, keys, digest }];
    });
  }
}

function digestsOf(replies: readonly Reply[]): ReplicaDigest[] {
  return replies.flatMap((reply) => (reply.kind === 'digest' ? [reply.digest] : []));
}

function furthestRevision(replies: readonly Reply[]): bigint {
  return digestsOf(replies).reduce((most, { revision }) => maxBigInt(most, revision), 0n);
}

function reasonOf(replies: readonly Reply[]): string | null {
  const reasons = replies.flatMap((reply) =>
    reply.kind === 'failed' ? [`${reply.link.endpoint}: ${reply.error.code}: ${reply.error.message}`] : [],
  );
  return reasons.length === 0 ? null : reasons.join('; ');
}

const NOTHING_TEXT = 'this replica has no data yet, or was restarted';

/**
 * Returns a message that lists the replicas that did not reach the target revision in time, or null if lag was not the
 * cause.
 */
function describeLag(replies: readonly Reply[]): string | null {
  if (digestsOf(replies).some(({ state }) => state === 'passed')) return null;
  const late = replies.filter((reply) => reply.kind === 'digest' && reply.digest.state === 'notReached');
  if (late.length === 0) return null;
  // If writes have paused, even healthy replicas do not reach a future revision.
  const furthest = furthestRevision(replies);
  const lagging = late.filter((reply) => reply.kind === 'digest' && reply.digest.revision < furthest);
  const nodes = (lagging.length > 0 ? lagging : late).map(({ link }) => link.endpoint);
  return `${nodes.join(', ')} did not reach the requested revision in time`;
}

/** @internal Checks all partitions, several concurrently, and yields the results in partition order. */
export async function* checkReplicas(view: AdminView, boundsOf: () => Bounds): AsyncGenerator<PartitionCheck> {
  const { dispatcher } = view;
  const scope = await CheckScope.load(new ClusterAdmin(view, boundsOf));
  const { partitions } = dispatcher.router;
  const silent: Silent = new Map();
  const running: Promise<PartitionCheck>[] = [];
  for (let partition = 0; partition < partitions; partition += 1) {
    if (running.length === CONCURRENT_CHECKS) yield await (running.shift() as Promise<PartitionCheck>);
    const check = new PartitionChecker(dispatcher, partition, boundsOf(), scope, silent).check();
    check.catch(() => undefined); // Avoid an unhandled rejection: the caller stops iterating at the first failure.
    running.push(check);
  }
  for (const check of running) yield await check;
}

/**
 * The number of partitions that are checked concurrently. Each check has at most one digest request in flight per node.
 */
const CONCURRENT_CHECKS = 8;

/** A snapshot of the partition assignments and member health at the start of a replica consistency check. */
class CheckScope {
  readonly #partitions: readonly PartitionFacts[];
  readonly #down: ReadonlySet<string>;

  constructor(partitions: readonly PartitionFacts[], members: readonly MemberFacts[]) {
    this.#partitions = partitions;
    this.#down = new Set(members.filter(({ health }) => health === 'down').map(({ address }) => address));
  }

  /**
   * Reads the cluster map and creates the scope. If the map is unavailable, every node is required for every partition.
   * @throws KeyvalError KV_ABORTED or KV_USAGE.
   */
  static async load(admin: ClusterAdmin): Promise<CheckScope> {
    try {
      const [partitions, { members }] = await Promise.all([admin.partitions(), admin.members()]);
      return new CheckScope(partitions, members);
    } catch (error) {
      if (!(error instanceof KeyvalError) || error.code === 'KV_ABORTED' || error.code === 'KV_USAGE') throw error;
      return new CheckScope([], []);
    }
  }

  /** Returns how many replicas a complete check compares, even if they have moved to nodes that are not required. */
  replicaCountOf(partition: number): number {
    const entry = this.#partitions[partition];
    return entry === undefined ? 0 : Math.min(entry.inSync.length, entry.target.length);
  }

  /**
   * Returns whether the node must reply for the partition's check to be complete. It is false only if the partition is
   * fully replicated and the node is neither a replica nor assigned to become one.
   */
  requires(address: string, partition: number): boolean {
    const entry = this.#partitions[partition];
    if (entry?.state !== 'ok') return true;
    return entry.inSync.includes(address) || entry.eligible.includes(address) || entry.target.includes(address);
  }

  /**
   * Returns whether to query the node. A node that is not required is still queried unless it is down, because it may
   * have become a replica since the check started.
   */
  includes(address: string, partition: number): boolean {
    return !this.#down.has(address) || this.requires(address, partition);
  }
}
