/**
 * Checks internal invariants of the nodes during a simulation and fails the run at the first violation. It wraps
 * methods of the live node objects without changing their behaviour.
 *
 *   - After a replica applies an entry: all in-sync replicas have the entry (R5), all replicas apply the same
 *     sequence (R6), the primary applied it first, and the lock invariants hold.
 *   - On each append: the in-sync set is large enough (R7), and the epoch's first entry is committed (R11).
 *   - For each eviction: the policy selects its key when it is appended, and it removes no protected key (C33).
 *   - When a node becomes primary: no other node is primary in the same epoch (R1).
 *   - After each event of a node: no commit index has decreased.
 *   - Once per virtual second: queues and logs are within their limits, and replicas at the same revision
 *     have equal state (R16).
 */

import { hexOf, readI32, readU32 } from '../../base/bytes.ts';
import { absorb } from '../../base/mix.ts';
import { origins } from '../../base/origins.ts';
import { hasTooFewInSync } from '../../cluster/electorate.ts';
import { QUEUE_DROP_BYTES } from '../../node/connection/connection.ts';
import type { Node } from '../../node/node.ts';
import { PENDING_BYTES_MAX, PENDING_ENTRIES_MAX } from '../../node/partition/admission.ts';
import type { PartitionPrimary } from '../../node/partition/partition-primary.ts';
import { logReserveOf } from '../../node/replication/write-pace.ts';
import { WRITE_ATTACH_EPOCH, WRITE_ATTACH_OPERATION, WRITE_SEQUENCE } from '../../protocol/write.ts';
import { EntryKind } from '../../replication/entry-kind.ts';
import { DETACH_LOST } from '../../replication/entry-layout.ts';
import { ENTRY_HEAD_BYTES, type ReplicationLog } from '../../replication/replication-log.ts';
import { ApplyStatus, type PartitionState } from '../../state/partition-state.ts';
import type { Seat, SimCluster } from '../cluster/sim-cluster.ts';
import type { Counters } from '../world/counters.ts';
import { MapWatch } from './cluster-map-watch.ts';
import { DeadlockWatch } from './deadlock-watch.ts';
import { evictedKeyOf, faultOfEviction, protectedKeyOf } from './eviction-check.ts';
import { LockObserver } from './lock-observer.ts';
import { onNewPrimary, onNewState } from './newest-state.ts';
import { digestOf } from './replica-digest.ts';
import { SilenceWatch } from './silence-watch.ts';

/** The record of a log entry, taken from the first replica that applied it. */
interface Applied {
  /** A cumulative hash of this entry, all preceding entries, and their results. */
  readonly chain: number;
  readonly by: string;
}

/** The committed log of one partition, against which every replica is compared. */
interface History {
  /** The applied entries, keyed by `epoch/operation`. */
  readonly applied: Map<string, Applied>;
  /** The cumulative hash up to the most recently applied entry. */
  tail: number;
  tailName: string;
  /** The incarnation of the primary in each epoch. */
  readonly epochs: Map<number, string>;
}

/** One replica under observation, with the cumulative hash of the entries that it has applied. */
interface Watched {
  readonly seat: Seat;
  readonly node: Node;
  readonly partition: number;
  readonly state: PartitionState;
  chain: number;
}

const BOUNDS_EVERY_MS = 1000;
/**
 * The number of applied entries that are retained per partition between stages of a long run. No replica lags further
 * behind at that point.
 */
const APPLIED_RETAINED = 50_000;
/** The amount by which a buffer may exceed its limit, because data admitted just below the limit can overshoot it. */
const SLACK_BYTES: number = 2 * 1024 * 1024;

export class Observer {
  /** Called when a primary has selected a key for eviction. */
  onEviction: ((key: string, isForQuota: boolean) => void) | null = null;
  /** Returns true if the quota of a key is a reason for the node to evict it. */
  isQuotaEviction: ((node: Node, key: string) => boolean) | null = null;
  readonly #cluster: SimCluster;
  readonly #counters: Counters;
  readonly #histories: History[] = [];
  /** Checks the lock invariants over the entire run. */
  readonly #locks: LockObserver = new LockObserver((rule, text) => this.#fail(rule, text));
  /**
   * The last observed commit index of each replica. The key is the replica's state object, which is replaced when a
   * partition restarts empty.
   */
  readonly #commits: WeakMap<object, { readonly commit: number; readonly replacements: number }> = new WeakMap();
  /**
   * The IDs (partition, session and sequence number) of client writes that have reached a primary, used to count
   * retries.
   */
  readonly #seen: Set<string> = new Set();
  readonly #clusterMap: MapWatch;
  /** Verifies the cluster's deadlock detector (L10). */
  readonly deadlocks: DeadlockWatch;
  readonly #silence: SilenceWatch;
  #boundsAtMs = 0;

  /** @param lost Called when a partition has lost all of its up-to-date replicas (R9). */
  constructor(cluster: SimCluster, counters: Counters, lost: (partition: number) => void) {
    this.#clusterMap = new MapWatch(counters, lost, (rule, text) => this.#fail(rule, text));
    this.#cluster = cluster;
    this.#counters = counters;
    this.deadlocks = new DeadlockWatch(cluster, counters);
    this.#silence = new SilenceWatch(cluster, counters);
    for (let partition = 0; partition < cluster.settings.partitions; partition += 1) {
      this.#histories.push({ applied: new Map(), tail: 0, tailName: '', epochs: new Map() });
    }
  }

  #fail(rule: string, text: string): void {
    this.#cluster.world.fail(rule, text);
  }

  /** Installs the invariant checks on a node that has just started. */
  started(seat: Seat, node: Node): void {
    this.#counters.count('nodeStarts');
    if (this.#cluster.seats.some(({ node: other }) => other !== null && other.protocolVersion < node.protocolVersion))
      this.#counters.count('mixedStarts');
    onNewState(node, (state, partition) => this.#watchState({ seat, node, partition, state, chain: 0 }));
    this.#clusterMap.started(node);
    this.deadlocks.started(node);
    onNewPrimary(node, (partition) => this.#watchEpoch(seat, node, partition));
  }

  /** Resets the tracking of the cluster map after all nodes' state directories were restored from a backup. */
  restored(): void {
    this.#clusterMap.restored();
  }

  // ---- primaries

  #watchEpoch(seat: Seat, node: Node, partition: PartitionPrimary): void {
    const { id } = partition;
    const { epochs } = this.#histories[id] as History;
    const known = epochs.get(partition.epoch);
    const name = hexOf(node.context.incarnation);
    if (known !== undefined && known !== name)
      this.#fail('R1', `partition ${id}: two nodes became primary in epoch ${partition.epoch}`);
    epochs.set(partition.epoch, name);
    this.#silence.onEpochStarted(partition);
    const append = partition.primary.append.bind(partition.primary);
    partition.primary.append = (kind, timeMs, source, start, end): number => {
      this.#checkAppend(seat, node, partition, kind);
      const position = append(kind, timeMs, source, start, end);
      if (kind === EntryKind.evictKey) this.#checkEviction(seat, node, partition, position);
      return position;
    };
    const write = partition.write.bind(partition);
    partition.write = (kind, to, messageId, bytes, start, end): boolean => {
      this.#countRetry(partition, bytes, start);
      return write(kind, to, messageId, bytes, start, end);
    };
    const writeFirst = partition.writeFirst.bind(partition);
    partition.writeFirst = (row, to, messageId, bytes, start, end): boolean => {
      const isHandled = writeFirst(row, to, messageId, bytes, start, end);
      if (isHandled) this.#countRetry(partition, bytes, start);
      return isHandled;
    };
    const end = partition.end.bind(partition);
    partition.end = (): void => {
      if (partition.applied < partition.log.next) this.#counters.count('deposedUnknown');
      end();
    };
  }

  /**
   * Checks that a primary appends only while its epoch is current (R16), its in-sync set has the minimum size (R7), and
   * the epoch's first entry (the barrier) is committed (R11).
   */
  #checkAppend(seat: Seat, node: Node, { id, primary, ended }: PartitionPrimary, kind: number): void {
    if (primary.commit <= primary.barrier)
      this.#fail(
        'R11',
        `partition ${id}: ${seat.host} appended an entry of kind ${kind} before the first entry of its epoch was committed`,
      );
    if (ended)
      this.#fail('R16', `partition ${id}: ${seat.host} appended an entry after its epoch as primary had ended`);
    const entry = node.clusterMap?.partitions[id];
    if (node.clusterMap === null || entry === undefined || hasTooFewInSync(node.clusterMap, entry))
      this.#fail(
        'R7',
        `partition ${id}: ${seat.host} appended an entry of kind ${kind} while the in-sync set was below its minimum size`,
      );
  }

  #checkEviction(seat: Seat, node: Node, partition: PartitionPrimary, position: number): void {
    const key = evictedKeyOf(partition.log, position);
    const isForQuota = this.isQuotaEviction?.(node, key) ?? false;
    const fault = faultOfEviction(partition, position, node.clusterMap, isForQuota);
    if (fault !== null) this.#fail('C33', `partition ${partition.id}: ${seat.host} ${fault}`);
    this.onEviction?.(key, isForQuota);
  }

  #countRetry(partition: PartitionPrimary, bytes: Uint8Array, start: number): void {
    const epoch = readU32(bytes, start + WRITE_ATTACH_EPOCH);
    const operation = readI32(bytes, start + WRITE_ATTACH_OPERATION);
    const sequence = readI32(bytes, start + WRITE_SEQUENCE);
    const name = `${partition.id} ${epoch} ${operation} ${sequence}`;
    if (!this.#seen.has(name)) return void this.#seen.add(name);
    this.#counters.count('retried');
    const { attachments } = partition.state;
    const slot = attachments.find(epoch, operation);
    if (slot < 0) return;
    const { outcomes } = attachments;
    if (outcomes.isAnswered(slot, sequence) || outcomes.status(slot, sequence) !== 0)
      this.#counters.count('deduplicated');
  }

  // ---- replica states

  #watchState(watched: Watched): void {
    const { state, partition } = watched;
    const restored = state.restoredAt.bind(state);
    state.restoredAt = (epoch, operation, timeMs): void => {
      restored(epoch, operation, timeMs);
      // A snapshot replaces all entries up to its revision, so continue from that revision's cumulative hash (R21).
      const known = (this.#histories[partition] as History).applied.get(`${epoch}/${operation}`);
      watched.chain = known?.chain ?? 0;
      // A load from the durable store starts a new epoch (S17).
      const isLoaded = operation === 1 && epoch === watched.node.clusterMap?.partitions[partition]?.firstEpoch;
      if (known === undefined && epoch > 0 && !isLoaded)
        this.#fail(
          'R21',
          `partition ${partition}: a snapshot was installed at revision ${epoch}/${operation}, which no replica has applied`,
        );
    };
    const apply = state.apply.bind(state);
    state.apply = (log, position): void => {
      // A stopping node applies uncommitted entries to save them in its rescue file, so skip the checks (S31).
      if (watched.node.dataPlane.durability.orderlyStop.isFinishing) return apply(log, position);
      const entry = entryHash(log, position);
      const name = `${log.epoch(position)}/${log.operation(position)}`;
      const before = watched.chain;
      const protectedKey = protectedKeyOf(state.keys, log, position);
      const { size } = state.keys;
      apply(log, position);
      if (protectedKey !== null && state.keys.size < size)
        this.#fail('C33', `partition ${partition}: entry ${name} evicted the protected key ${protectedKey}`);
      watched.chain = outcomeHash(absorb(before, entry), state);
      this.#compare(watched, before, name, log, position);
    };
  }

  /**
   * Checks an applied entry against the partition's committed history, or adds it to the history if this replica is the
   * first to apply it. All replicas must apply the same entries without gaps (R5, R6, R16).
   */
  #compare(watched: Watched, before: number, name: string, log: ReplicationLog, position: number): void {
    const { partition, seat, node, chain, state } = watched;
    const history = this.#histories[partition] as History;
    const first = history.applied.get(name);
    if (first !== undefined) {
      if (first.chain !== chain)
        this.#fail('R6', `partition ${partition}: ${seat.host} and ${first.by} have diverged at revision ${name}`);
      return;
    }
    const primary = node.context.primaries[partition] ?? null;
    const isPrimary = primary !== null && primary.state === state;
    if (!isPrimary)
      this.#fail('R5', `partition ${partition}: ${seat.host} applied entry ${name} before its primary did`);
    this.#checkTail(history, watched, before, name);
    history.applied.set(name, { chain, by: seat.host });
    history.tail = chain;
    history.tailName = name;
    this.#checkReplicated(watched, log, position);
    this.#count(state, log, position);
    this.#locks.check(state, partition);
  }

  /**
   * Checks that a newly committed entry directly follows the previously committed one (R5, R14). A gap is allowed only
   * if the partition was lost and then restarted empty or from the durable store (R9).
   */
  #checkTail(history: History, { partition, seat, node }: Watched, before: number, name: string): void {
    if (before === history.tail) return;
    const firstEpoch = node.clusterMap?.partitions[partition]?.firstEpoch ?? 0;
    // The first commit can be in a later epoch than the restart, after a load from the store (S17) or a failover.
    const isTailObsolete = Number.parseInt(history.tailName, 10) < firstEpoch;
    const hasRestarted = before === 0 && (isTailObsolete || firstEpoch === Number.parseInt(name, 10));
    if (hasRestarted) return this.#counters.count('partitionsRevived');
    this.#fail(
      'R14',
      `partition ${partition}: ${seat.host} committed entry ${name} but is missing the committed entry ${history.tailName}`,
    );
  }

  /**
   * Checks that every replica in the in-sync set has a committed entry in its log, unless the replica's node has
   * crashed since (R5).
   */
  #checkReplicated({ node, partition, seat }: Watched, log: ReplicationLog, position: number): void {
    const epoch = log.epoch(position);
    const operation = log.operation(position);
    const { clusterMap } = node;
    for (const slot of clusterMap?.partitions[partition]?.isr ?? []) {
      const member = clusterMap?.members[slot] ?? null;
      const other = this.#cluster.seats.find(({ address }) => address === member?.address)?.node ?? null;
      if (other === null || other === node || hexOf(other.context.incarnation) !== member?.incarnation) continue;
      // A replica may discard its data once a newer cluster map has removed it from the in-sync set.
      const isAhead = (other.clusterMap?.version ?? 0) > (clusterMap?.version ?? 0);
      if (isAhead && !other.clusterMap?.partitions[partition]?.isr.includes(slot)) continue;
      const replica = other.context.replicas[partition]?.core ?? null;
      if (replica === null) {
        this.#fail(
          'R5',
          `partition ${partition}: ${seat.host} committed entry ${epoch}/${operation}, but in-sync member ${member.address} has no replica`,
        );
      } else if (!replica.epochs.isForgotten(epoch) && replica.epochs.after(epoch, operation, replica.log.next) < 0) {
        const { last } = replica;
        const text = `partition ${partition}: ${seat.host} committed entry ${epoch}/${operation}, but the log of in-sync member ${member.address} ends at ${last.epoch}/${last.operation}`;
        this.#fail('R5', text);
      }
    }
  }

  #count({ status, locks: { grantedCount, endedCount } }: PartitionState, log: ReplicationLog, position: number): void {
    const kind = log.kind(position);
    const counters = this.#counters;
    counters.count('entriesApplied');
    if (kind === EntryKind.expireKey) counters.count('keyExpiries');
    if (kind === EntryKind.detach) counters.count('sessionEnds');
    if (kind === EntryKind.cancel) counters.count('cancels', endedCount);
    if (status === ApplyStatus.queued) counters.count('lockWaits');
    if (status === ApplyStatus.granted) counters.count('grantsAtOnce');
    if (kind === EntryKind.detach && isSessionExpiry(log, position)) counters.count('grantsAfterExpiry', grantedCount);
    counters.count('lockHandOvers', grantedCount);
  }

  // ---- periodic checks

  /** Enables the checks that run after each event of a node. */
  watchSteps(): void {
    this.#cluster.world.afterStep = (process): void => {
      const seat = this.#cluster.seats.find((one) => one.process === process);
      if (seat?.node) this.#onStep(seat.node);
    };
  }

  /** Checks that the node's commit indexes have not decreased, and runs any periodic checks that are due. */
  #onStep(node: Node): void {
    this.#clusterMap.stepped(node);
    this.deadlocks.stepped();
    this.#silence.stepped();
    for (const replica of node.context.replicas) {
      if (replica === null) continue;
      // Reading `replica.state` here would apply a backup's deferred entries after every event (R27).
      const { replacements } = replica;
      const known = this.#commits.get(replica);
      const before = known?.replacements === replacements ? known.commit : 0;
      const { commit } = replica.core;
      if (commit < before && commit > origins.logPosition)
        this.#fail(
          'R5',
          `partition ${replica.id}: the commit index of ${node.address} decreased from ${before} to ${commit}`,
        );
      if (commit !== before) this.#commits.set(replica, { commit, replacements });
    }
    const { world } = this.#cluster;
    if (world.nowMs < this.#boundsAtMs) return;
    this.#boundsAtMs = world.nowMs + BOUNDS_EVERY_MS;
    this.#checkBounds();
    this.compareStates();
  }

  #checkBounds(): void {
    for (const { host, node } of this.#cluster.seats) {
      if (node === null) continue;
      for (const connection of node.connections) {
        const { queuedBytes } = connection.queue;
        if (queuedBytes > QUEUE_DROP_BYTES + SLACK_BYTES)
          this.#fail(
            'bounds',
            `${host}: the send queue to ${connection.name} exceeds its limit with ${queuedBytes} bytes`,
          );
      }
      for (const partition of node.context.primaries) {
        if (partition === null) continue;
        const pending = partition.log.next - partition.applied;
        const bytesMax = partition.log.isInReserve ? logReserveOf(node.context.memory.limits) : PENDING_BYTES_MAX;
        const isTooLong =
          partition.log.usedBytes > bytesMax + SLACK_BYTES ||
          partition.log.bytesFrom(partition.applied) > PENDING_BYTES_MAX + SLACK_BYTES;
        if (pending > PENDING_ENTRIES_MAX || isTooLong)
          this.#fail(
            'bounds',
            `${host}: partition ${partition.id} exceeds its log limit with ${pending} pending entries`,
          );
      }
    }
  }

  /** Checks that replicas that have applied the same revision of a partition have identical state. */
  compareStates(): void {
    const digests = new Map<string, { digest: number; by: string }>();
    for (const { node, host } of this.#cluster.seats) {
      for (const replica of node?.context.replicas ?? []) {
        if (replica === null || replica.state.appliedEpoch === 0) continue;
        const { appliedEpoch, appliedOperation } = replica.state;
        const name = `${replica.id} at ${appliedEpoch}/${appliedOperation}`;
        const digest = digestOf(replica.state);
        const first = digests.get(name);
        if (first === undefined) digests.set(name, { digest, by: host });
        else {
          this.#counters.count('digestsCompared');
          if (first.digest !== digest)
            this.#fail('R16', `partition ${name}: ${host} and ${first.by} hold different states`);
        }
      }
    }
  }

  /**
   * Describes the buffers that nodes still hold for large values uploaded in chunks, for detecting leaks. Returns an
   * empty string if there are none.
   */
  uploadedText(): string {
    return this.#cluster.seats.flatMap(({ host, node }) => (node === null ? [] : uploadedAt(host, node))).join('; ');
  }

  /**
   * Discards old history so that runs of any length fit in memory. Called between stages of a run, when all faults have
   * ended and the checks have passed.
   */
  stageEnded(): void {
    this.#seen.clear();
    for (const { applied } of this.#histories) {
      let excess = applied.size - APPLIED_RETAINED;
      for (const name of applied.keys()) {
        if (excess <= 0) break;
        applied.delete(name);
        excess -= 1;
      }
    }
  }

  /** Adds a node's own statistics to the run's counters. Called when the node's process or the run ends. */
  ended({ dataPlane }: Node): void {
    const { catchUp, strictReads, handOvers, partitions } = dataPlane;
    this.#counters.count('snapshotsInstalled', catchUp.receiver.installed);
    this.#counters.count('strictRounds', strictReads.rounds);
    this.#counters.count('leaseWaits', strictReads.leaseWaits + partitions.waitsForPreviousLeases);
    this.#counters.count('handOvers', handOvers.done);
    this.#counters.count('truncations', partitions.truncations);
  }
}

function uploadedAt(host: string, node: Node): string[] {
  const { largeWrites } = node.dataPlane;
  const named = node.context.replicas.reduce((sum, replica) => sum + (replica?.namedBytes ?? 0), 0);
  const kept = [
    ...node.context.peers.map(({ name, uploads }) => [uploads.bytes, `from ${name}`] as const),
    ...[...node.connections].map(
      (connection) => [node.uploads.bytesOf(connection), `from ${connection.name}`] as const,
    ),
    [named, 'for unapplied log entries'] as const,
    [largeWrites.bytes, 'for pending writes'] as const,
  ];
  return kept
    .filter(([bytes]) => bytes > 0)
    .map(([bytes, what]) => `${host} still holds ${bytes} uploaded bytes ${what}`);
}

/** Returns true if the detach entry at `position` was caused by the session's lease expiring. */
function isSessionExpiry(log: ReplicationLog, position: number): boolean {
  return log.data(position)[log.offset(position) + ENTRY_HEAD_BYTES + DETACH_LOST] === 1;
}

function entryHash(log: ReplicationLog, position: number): number {
  const end = log.offset(position) + log.length(position);
  let hash = log.length(position);
  for (let at = log.offset(position); at < end; at += 1)
    hash = (Math.imul(hash, 31) + (log.data(position)[at] as number)) | 0;
  return hash;
}

function outcomeHash(chain: number, state: PartitionState): number {
  let hash = absorb(chain, state.status);
  const { granted, grantedCount } = state.locks;
  for (const word of [state.epoch, state.operation, state.payloadHigh, state.payloadLow, grantedCount])
    hash = absorb(hash, word);
  for (let index = 0; index < grantedCount; index += 1) hash = absorb(hash, granted[index] as number);
  return hash;
}
