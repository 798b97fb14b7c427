/**
 * Keeps a node below its memory limit by evicting keys, if the cluster's `eviction` setting allows it (C33 to C38).
 *
 * The node that is short of memory decides, whether it is a primary or a backup, because only it can compare the keys
 * of all its partitions. In each round it determines how many bytes each partition should give up, and requests them
 * from the partition's primary. The primary selects the keys and appends the log entries that remove them.
 */

import { readU32 } from '../../base/bytes.ts';
import { evictsKeys } from '../../base/eviction-policy.ts';
import type { Code } from '../../errors.ts';
import { EVCT } from '../../protocol/opcode.ts';
import { beginNamed } from '../../protocol/peer-codec.ts';
import { type ReplyTarget, replyFail } from '../connection/reply.ts';
import { evictionText } from '../connection/texts.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { Peer } from '../peers/peer.ts';
import { fullFollowerOf } from '../replication/followers.ts';
import type { Replicator } from '../replication/replicator.ts';
import { type LruSource, planLruEviction } from './lru-search.ts';
import { OrderTransfers } from './order-transfer.ts';
import { UseTracking } from './use-tracking.ts';
import { VictimSearch } from './victim-search.ts';

/** The minimum time between two rounds, and the time that applies while less than half of the limit is used. */
const ROUND_MS = 5;
const RELAXED_ROUND_MS = 25;
/** The share of the limit that a round frees beyond the excess, so that keys are evicted in batches. */
const BATCH_SHARE = 0.01;
/** How long memory is set aside for a delayed write. It is longer than a client's pause between two attempts. */
const DEMAND_MS = 2000;
/** Compaction alone frees enough chunks of an arena whose blocks total at most this share of its limit. */
const COMPACTABLE_SHARE = 0.85;

export class Evictor {
  /** The number of keys that this node has evicted as a primary. */
  evictedKeys = 0;
  readonly uses: UseTracking;
  readonly transfers: OrderTransfers;
  readonly #context: NodeContext;
  readonly #replicator: Pick<Replicator, 'sendCommitPoint' | 'closeBatches'>;
  readonly #search: VictimSearch = new VictimSearch();
  #isOn = false;
  #isLru = false;
  /** True if the node evicts keys, or tracks their use for a quota. */
  #hasRounds = false;
  #roundAtMs: number = Number.NEGATIVE_INFINITY;
  #isTimerSet = false;
  #hasCommitted = false;
  /** The size of the largest write that is waiting for memory, and the time until which it is expected to return. */
  #demandBytes = 0;
  #demandUntilMs = 0;

  constructor(context: NodeContext, replicator: Pick<Replicator, 'sendCommitPoint' | 'closeBatches'>) {
    this.#context = context;
    this.#replicator = replicator;
    this.uses = new UseTracking(context);
    this.transfers = new OrderTransfers(context, this.uses);
  }

  get isOn(): boolean {
    return this.#isOn;
  }

  /** Follows the cluster setting. Call it when the cluster map has changed. */
  onSettingsChanged(): void {
    const { clusterMap, memory } = this.#context;
    this.#isOn = evictsKeys(clusterMap?.settings.eviction);
    this.#isLru = clusterMap?.settings.eviction === 'lru';
    this.uses.setScope(this.#isLru, clusterMap?.policies ?? []);
    this.#hasRounds = this.#isOn || this.uses.isOn;
    this.transfers.onMapChanged();
    memory.pinnedBytes = this.#isActive ? (memory.pinnedBytes ?? 0) : null;
  }

  get #isActive(): boolean {
    return this.#isOn && (this.#context.settings.memoryBytesMax > 0 || this.#context.memory.isArenaNear);
  }

  // ---- admission

  /**
   * Returns the error code for a request that was not admitted because it needs `bytes` of memory on this node and on
   * the backups of `partition`. It is KV_OVERLOADED, which clients retry, if eviction can free that memory (C35).
   */
  onRejected(bytes: number, partition: PartitionPrimary | null = null): Code {
    if (!this.#isOn || bytes >= this.#context.memory.capacityBytes) return 'KV_OUT_OF_MEMORY';
    if (partition !== null && !this.#canFitOnBackups(bytes, partition)) return 'KV_OUT_OF_MEMORY';
    if (bytes >= this.#demandBytes) {
      this.#demandBytes = bytes;
      this.#demandUntilMs = this.#context.nowMs + DEMAND_MS;
    }
    this.#context.ports.turn.wake();
    return 'KV_OVERLOADED';
  }

  /** Returns whether `bytes` would fit on the backups of `partition` if they evicted all that they can. */
  #canFitOnBackups(bytes: number, partition: PartitionPrimary): boolean {
    const { members } = this.#context;
    const { followers } = partition.primary;
    for (let index = 0; index < followers.length; index += 1) {
      const follower = followers[index];
      const peer = follower?.mustHold ? members.peerOf(follower.member) : null;
      if (peer !== null && bytes >= peer.capacityBytes) return false;
    }
    return true;
  }

  /**
   * Admits the upload of a large value, or returns the error code. An upload may exceed the limit while eviction
   * catches up, because a client cannot send a streamed value again.
   */
  admitUpload(bytes: number): Code | null {
    const { memory } = this.#context;
    if (!this.#isActive) return memory.admit(bytes) ? null : 'KV_OUT_OF_MEMORY';
    if (bytes >= memory.capacityBytes) return 'KV_OUT_OF_MEMORY';
    if (!memory.admit(bytes, memory.limits.uploads)) return this.onRejected(bytes);
    if (bytes >= this.#demandBytes) this.#demandBytes = 0;
    return null;
  }

  /**
   * Rejects an uploaded value before it is sent to the backups, and returns true, if one of them is full or could never
   * hold it. Such a backup would otherwise evict all its keys.
   */
  rejectIfBackupFull(partition: PartitionPrimary, to: ReplyTarget, messageId: number, bytes: number): boolean {
    if (!this.#isOn) return false;
    const fits = this.#canFitOnBackups(bytes, partition);
    const backup = fullFollowerOf(partition, this.#context.members);
    if (fits && backup === null) return false;
    const code = fits ? 'KV_OVERLOADED' : 'KV_OUT_OF_MEMORY';
    replyFail(to, messageId, code, evictionText(code, this.#context.memory.causeOfRejection(backup)));
    return true;
  }

  // ---- rounds

  /** Handles the fields `operation u32 | bytes u32 | idleMs u32` in `body[at, end)` of a backup's request (EVCT). */
  onRequest(peer: Peer, id: number, epoch: number, body: Uint8Array, at: number, end: number): void {
    const partition = this.#context.primaries[id] ?? null;
    if (partition?.epoch !== epoch || partition.primary.follower(peer.slot) === null) return;
    const idleMs = end - at < 12 ? 0 : readU32(body, at + 8);
    if (this.#evict(partition, readU32(body, at), readU32(body, at + 4), idleMs)) return;
    // The backup's estimate of the partition's idle time may be out of date (C38).
    this.uses.reportSoon(partition);
    this.#context.ports.turn.wake();
  }

  /** Called when a primary has applied an eviction entry, which has no effect if the key was changed meanwhile. */
  onApplied(partition: PartitionPrimary, isEvicted: boolean): void {
    this.uses.reportSoon(partition);
    if (isEvicted) this.evictedKeys += 1;
    this.#hasCommitted = true;
  }

  endOfTurn(): void {
    if (this.#hasCommitted) this.#sendCommitPoints();
    this.uses.sendReports();
    if (!this.#hasRounds) return;
    const { memory, nowMs, stopping } = this.#context;
    const intervalMs = memory.usedBytes < memory.limits.writes / 2 && !memory.isArenaNear ? RELAXED_ROUND_MS : ROUND_MS;
    if (stopping || nowMs - this.#roundAtMs < intervalMs) return;
    this.#roundAtMs = nowMs;
    // A primary without a memory limit still selects the victims for its backups.
    if (this.uses.isOn) this.uses.maintain();
    if (!this.#isActive) {
      memory.pinnedBytes = null;
      return;
    }
    this.#measure();
    const bytes = Math.max(
      withBatch(this.#excessBytes(), memory.limits.writes),
      withBatch(this.#arenaExcessBytes(), memory.arenaLimits.writes),
    );
    if (bytes > 0 && this.#requestEvictions(bytes)) this.#scheduleRound();
  }

  /** A backup frees memory only when it learns of the commit, and no further entry may come to carry it. */
  #sendCommitPoints(): void {
    this.#hasCommitted = false;
    for (const partition of this.#context.primaries)
      if (partition !== null) this.#replicator.sendCommitPoint(partition);
    this.#replicator.closeBatches();
  }

  /** Measures the memory, and the part of it that neither eviction nor the end of the writes in flight would free. */
  #measure(): void {
    const { memory, replicas } = this.#context;
    memory.remeasure();
    let bytes = memory.chargedBytes + memory.reservedLogBytes + memory.temporaryBytes - memory.transferBytes;
    for (const replica of replicas)
      if (replica !== null) bytes -= replica.state.keys.evictableBytes + replica.log.temporaryBytes;
    // The keys of temporary replicas were subtracted too, but those that remain are not charged.
    memory.pinnedBytes = Math.max(0, Math.min(bytes, memory.chargedBytes + memory.reservedLogBytes));
    let arenaBytes = memory.arenaBytes;
    for (const replica of replicas)
      if (replica !== null) arenaBytes -= replica.state.keys.evictableBlockBytes + replica.unappliedBytes;
    memory.pinnedArenaBytes = Math.max(0, arenaBytes);
  }

  /** Returns by how much the usage exceeds the level at which eviction starts. */
  #excessBytes(): number {
    const { memory, nowMs } = this.#context;
    const { eviction, full } = memory.limits;
    if (nowMs > this.#demandUntilMs) this.#demandBytes = 0;
    if (!Number.isFinite(full)) return 0;
    // On a node that is mostly filled with other data, the cache may use half of the remaining memory.
    const level = Math.max(eviction, full - memory.capacityBytes / 2);
    return memory.chargedBytes - Math.min(level, full - this.#demandBytes);
  }

  /** Like `#excessBytes`, for the arena. Returns 0 if evicting every key would leave it full. */
  #arenaExcessBytes(): number {
    const { memory, arena } = this.#context;
    const { eviction, takeover, full, writes } = memory.arenaLimits;
    if (memory.pinnedArenaBytes >= full) return 0;
    const level = Math.max(eviction, (full + memory.pinnedArenaBytes) / 2);
    // An eviction rarely empties a chunk, so fragmentation is a reason to evict only until compaction can take over.
    const fragmented = memory.arenaBytes - Math.max(level, takeover);
    return Math.max(arena.usedBytes - level, Math.min(fragmented, arena.usedBytes - writes * COMPACTABLE_SHARE));
  }

  /** Requests the eviction of about `bytes`. Returns false if no partition has a key that can be evicted now. */
  #requestEvictions(bytes: number): boolean {
    const { replicas, primaries, nowMs } = this.#context;
    const { uses } = this;
    const sources: LruSource[] = [];
    for (const replica of replicas) {
      if (replica === null || replica.state.keys.evictableCount === 0) continue;
      const { id, state } = replica;
      const primary = primaries[id] ?? null;
      if (primary === null ? this.#reachablePrimaryOf(id) === null : !primary.writable) continue;
      if (this.#isLru) {
        const order = uses.orderOf(state.keys);
        sources.push({ partition: id, keys: state.keys, idleMs: primary ? order.oldestIdleMs : order.reportedIdleMs });
      } else this.#search.add(id, state.keys, primary?.logTimeMs() ?? replica.core.logTimeAt(nowMs));
    }
    const { shares, idleMs } = this.#isLru
      ? planLruEviction(sources, bytes)
      : { shares: this.#search.run(bytes), idleMs: 0 };
    for (const [id, share] of shares) this.#request(id, share, idleMs);
    return shares.size > 0;
  }

  /** Returns the primary of a partition of which this node is a backup, or null if it cannot commit an eviction. */
  #reachablePrimaryOf(id: number): Peer | null {
    const { backups, members, clusterMap } = this.#context;
    const backup = backups[id] ?? null;
    const entry = clusterMap?.partitions[id];
    if (backup === null || entry === undefined || entry.isr.length < entry.min) return null;
    const peer = members.peerOf(backup.primaryMember);
    return peer?.healthy && peer.control !== null && backup.replica.state.appliedEpoch === backup.epoch ? peer : null;
  }

  #request(id: number, bytes: number, idleMs: number): void {
    const { primaries, replicas } = this.#context;
    const { appliedEpoch = 0, appliedOperation = 0 } = replicas[id]?.state ?? {};
    const primary = primaries[id] ?? null;
    if (primary !== null) return void this.#evict(primary, appliedOperation >>> 0, bytes, idleMs);
    const frames = this.#reachablePrimaryOf(id)?.control?.frames;
    if (frames === undefined) return;
    beginNamed(frames, EVCT, 0, id, appliedEpoch);
    frames.u32(appliedOperation);
    frames.u32(Math.min(bytes, 2 ** 32 - 1));
    if (this.#isLru) frames.u32(idleMs);
    frames.end();
  }

  /** Appends the evictions that a replica has requested, and returns whether there were any. */
  #evict(partition: PartitionPrimary, seenOperation: number, bytes: number, idleMs: number): boolean {
    // A stopping node evicts no keys, or its final flush to the durable store might never finish (S30).
    if (!this.#isOn || this.#context.stopping || !partition.writable) return false;
    const { keys } = partition.state;
    const victims = this.#isLru ? this.uses.orderOf(keys).idleFor(idleMs) : keys.victims;
    if (partition.expiry.appendEvictions(victims, bytes, seenOperation, partition.logTimeMs()) === 0) return false;
    partition.changed();
    return true;
  }

  /** Makes sure that another round follows, even if no request arrives. */
  #scheduleRound(): void {
    if (this.#isTimerSet) return;
    this.#isTimerSet = true;
    this.#context.ports.timers.after(ROUND_MS, this.#onTimer);
  }

  readonly #onTimer = (): void => {
    this.#isTimerSet = false;
    this.#roundAtMs = Number.NEGATIVE_INFINITY;
    this.#context.touch();
    this.#context.ports.turn.wake();
  };
}

/** Returns how much a round frees if the usage is `excessBytes` above the eviction level of a limit. */
function withBatch(excessBytes: number, limitBytes: number): number {
  return excessBytes > 0 ? excessBytes + limitBytes * BATCH_SHARE : 0;
}
