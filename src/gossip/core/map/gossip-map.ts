/**
 * This member's replica of the gossiped last-writer-wins map. A deletion is stored as a tombstone until the version
 * vector alone can prevent the deleted value from coming back (V12 to V15, V18).
 */
import { KeyvalError } from '../../../errors.ts';
import { addToChecksum, hashOf } from '../checksum.ts';
import { type GossipContext, randomId } from '../context.ts';
import { KEYS_MAX, MAP_BYTES_MAX } from '../limits.ts';
import type { ClusterTime } from './cluster-time.ts';
import {
  BEATEN_MAX,
  compareStamps,
  type Entry,
  NONE_BEATEN,
  newestOf,
  quoteKey,
  type Stamp,
  sizeOf,
  stampAbove,
  type Write,
} from './entry.ts';
import { type Slot, Snapshot } from './snapshot.ts';
import { VersionVector, type WriterProgress } from './version-vector.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
/** Above this many keys, tombstones are dropped after the minimum of one hour instead of being retained for a day. */
const CROWDED_KEYS = 0.8 * KEYS_MAX;

export class GossipMap {
  readonly vector: VersionVector = new VersionVector();
  /** The checksum of the keys and timestamps of all values, excluding tombstones (V17). */
  sum = 0;
  bytes = 0;
  readonly #context: GossipContext;
  readonly #time: ClusterTime;
  readonly #slots = new Map<string, Slot>();
  readonly #deletions = new Set<Slot>();
  #writer: number;

  constructor(context: GossipContext, time: ClusterTime) {
    this.#context = context;
    this.#time = time;
    this.#writer = context.id;
  }

  get valueCount(): number {
    return this.#slots.size - this.#deletions.size;
  }

  /** Returns the entry for a key, which may be a tombstone, or null if there is none. */
  get(key: string): Entry | null {
    const slot = this.#slots.get(key);
    return slot === undefined ? null : this.entryOf(slot);
  }

  /** Returns a slot's entry as it is sent to peers, with its current tombstone age and list of superseded writes. */
  entryOf(slot: Slot): Entry {
    const { entry, retainedSinceMs } = slot;
    const ageMs = entry.value === null ? Math.min(DAY_MS, Math.ceil(this.#context.nowMs - retainedSinceMs)) : 0;
    return { ...entry, ageMs, beaten: this.#uncovered(slot.beaten) };
  }

  *values(): Generator<Entry> {
    for (const { entry } of this.#slots.values()) if (entry.value !== null) yield entry;
  }

  snapshot(): Snapshot {
    return new Snapshot(this.#slots.values(), this.vector.progress());
  }

  /**
   * Applies a local write and returns its entry. The write's timestamp is later than both `above` and the key's current
   * entry.
   * @throws KeyvalError KV_OUT_OF_MEMORY if the write would exceed the map's key or byte limit.
   */
  write(key: string, value: Uint8Array | null, above: Stamp | null = null): Entry {
    if (!this.#fits({ key, value }, 1)) {
      const held = `${this.valueCount} values, ${this.#deletions.size} tombstones (retained for at least an hour) and ${this.bytes} bytes`;
      throw new KeyvalError(
        'KV_OUT_OF_MEMORY',
        `cannot write ${quoteKey(key)}: the gossiped map is limited to ${KEYS_MAX} keys and 64 MiB, and already holds ${held}; delete keys or use fewer distinct keys`,
      );
    }
    const { timeMs, counter, writer } = stampAbove(newestOf([this.get(key), above]), this.#time.nowMs, this.#writer);
    const number = this.vector.upTo(writer) + 1;
    const entry = {
      key,
      timeMs,
      counter,
      writer,
      number,
      origin: this.#context.settings.name,
      value,
      ageMs: 0,
      beaten: NONE_BEATEN,
    };
    this.vector.recordWrite(writer, number, timeMs, this.#context.nowMs);
    this.#replace(entry);
    return this.get(key) as Entry;
  }

  /** Returns true if the write has not been seen yet and is newer than the key's current entry. */
  lacks(write: Write): boolean {
    return write.number > this.vector.upTo(write.writer) && !this.#holds(write);
  }

  /** Returns true if the map holds this write or a later write of the same key. */
  #holds(write: Write): boolean {
    const slot = this.#slots.get(write.key);
    return slot !== undefined && compareStamps(slot.entry, write) >= 0;
  }

  /**
   * Applies a write received from another member. Returns `taken` if it is now the key's entry, `old` if it was seen
   * before or is superseded, or `refused` if the map is full or the timestamp is implausible. A rejected write is not
   * recorded in the version vector, so it can be accepted later.
   */
  applyRemote(entry: Entry): 'taken' | 'old' | 'refused' {
    if (entry.number <= this.vector.upTo(entry.writer)) return 'old';
    const isOld = this.#holds(entry);
    if (!isOld && this.#rejects(entry)) return 'refused';
    this.#checkOwnNumber(entry.writer, entry.number);
    this.vector.recordWrite(entry.writer, entry.number, entry.timeMs, this.#context.nowMs);
    if (isOld) this.#recordSuperseded(this.#slots.get(entry.key) as Slot, entry, entry.beaten);
    else this.#replace(entry);
    return isOld ? 'old' : 'taken';
  }

  /**
   * Merges a peer's version vector into the local one. The caller must first apply every unseen entry of the snapshot
   * that the vector came from.
   */
  mergeVector(theirs: readonly WriterProgress[]): void {
    for (const progress of theirs) {
      this.#checkOwnNumber(progress.writer, progress.upTo);
      this.vector.advance(progress, this.#context.nowMs);
    }
    this.vector.forgetIdle(this.#writer);
  }

  /** Removes a value that the member named `origin` has seen deleted, unless the key has been overwritten since. */
  drop(entry: Entry, origin: string): void {
    const slot = this.#slots.get(entry.key);
    if (slot?.entry !== entry) return;
    this.#remove(slot);
    this.#context.listener.changed({ ...entry, value: null, origin });
  }

  /**
   * Shifts all timestamps by `byMs` when this member first adopts the cluster time. This is safe because at that point
   * every entry is a local write that no other member has seen (V13).
   */
  shiftStamps(byMs: number): void {
    if (byMs === 0) return;
    this.vector.shiftTimes(byMs);
    for (const slot of [...this.#slots.values()]) {
      this.#remove(slot);
      const { entry } = this.#insert({ ...this.entryOf(slot), timeMs: Math.max(0, slot.entry.timeMs + byMs) });
      this.#context.listener.restamped?.(entry);
    }
  }

  /**
   * Removes the tombstones that are no longer needed because the version vector now rejects the values they deleted.
   * @param hasUnreachableMembers True if some members are unreachable. They may return with older writes, so tombstones are
   *   retained for a day instead of an hour.
   */
  sweep(hasUnreachableMembers: boolean): void {
    if (this.#deletions.size === 0) return;
    const { nowMs } = this.#context;
    const timeMs = this.#time.nowMs;
    const { oldestGapMs } = this.vector;
    for (const slot of this.#deletions) {
      const retainedMs = nowMs - slot.retainedSinceMs;
      // A tombstone with a future timestamp must stay, so that the next write of the key gets a later timestamp.
      if (retainedMs < HOUR_MS || slot.entry.timeMs >= timeMs || this.#uncovered(slot.beaten).length > 0) continue;
      const mayBeNeeded =
        retainedMs < DAY_MS && (hasUnreachableMembers || oldestGapMs <= slot.retainedSinceMs + HOUR_MS);
      if (!mayBeNeeded || this.#slots.size > CROWDED_KEYS) this.#remove(slot);
    }
  }

  #rejects(entry: Entry): boolean {
    const isAhead = this.#time.isTooFarAhead(entry.timeMs);
    if (!isAhead && this.#fits(entry, 2)) return false;
    const why = isAhead
      ? "its stamp is ten years ahead; check the writer's clock"
      : 'the map is at twice its limit; delete keys';
    this.#context.warn(`gossip refused a write: ${why}`, { key: entry.key, origin: entry.origin });
    return true;
  }

  /**
   * Returns true if the entry fits within `times` the map's limits. An overwrite that does not grow the map always
   * fits.
   */
  #fits(entry: Pick<Entry, 'key' | 'value'>, times: number): boolean {
    const slot = this.#slots.get(entry.key);
    if (slot === undefined && this.#slots.size >= times * KEYS_MAX) return false;
    const more = sizeOf(entry) - (slot === undefined ? 0 : sizeOf(slot.entry));
    return more <= 0 || this.bytes + more <= times * MAP_BYTES_MAX;
  }

  #checkOwnNumber(writer: number, number: number): void {
    if (writer !== this.#writer || number <= this.vector.upTo(writer)) return;
    this.#writer = randomId(this.#context.ports.random);
    this.#context.warn(
      'others know writes that this member has not made: was it restored from a snapshot? It goes on as a new writer',
      { number },
    );
  }

  #replace(entry: Entry): void {
    const previous = this.#slots.get(entry.key);
    if (previous !== undefined) this.#release(previous);
    const slot = this.#insert(entry);
    if (previous !== undefined) this.#recordSuperseded(slot, previous.entry, previous.beaten);
    if (entry.value !== null || (previous !== undefined && previous.entry.value !== null))
      this.#context.listener.changed(entry);
  }

  /**
   * Records that the entry in `slot` supersedes `loser`, and also the writes that `loser` had superseded (`superseded`).
   */
  #recordSuperseded(slot: Slot, loser: Entry, superseded: Entry['beaten']): void {
    const { value, writer, number } = loser;
    const isValue = value !== null && compareStamps(slot.entry, loser) !== 0;
    if (isValue) slot.retainedSinceMs = this.#context.nowMs;
    slot.beaten = this.#uncovered([...slot.beaten, ...superseded, ...(isValue ? [{ writer, number }] : [])]);
  }

  /** Filters a list of superseded writes down to the highest of each writer that the version vector does not cover. */
  #uncovered(beaten: Entry['beaten']): Entry['beaten'] {
    const open = beaten.filter(({ writer, number }) => number > this.vector.upTo(writer));
    if (open.length === 0) return NONE_BEATEN;
    const highest = new Map(open.sort((a, b) => a.number - b.number).map((one) => [one.writer, one]));
    return [...highest.values()].slice(-BEATEN_MAX);
  }

  #insert(entry: Entry): Slot {
    const hash = entry.value === null ? 0 : hashOf(entry.key, entry.timeMs, entry.counter, entry.writer);
    const slot: Slot = { entry, hash, retainedSinceMs: this.#context.nowMs - entry.ageMs, beaten: entry.beaten };
    this.#slots.set(entry.key, slot);
    if (entry.value === null) this.#deletions.add(slot);
    this.#count(slot, 1);
    return slot;
  }

  #remove(slot: Slot): void {
    this.#slots.delete(slot.entry.key);
    this.#release(slot);
  }

  #release(slot: Slot): void {
    this.#deletions.delete(slot);
    this.#count(slot, -1);
  }

  #count({ entry, hash }: Slot, sign: 1 | -1): void {
    this.sum = addToChecksum(this.sum, sign * hash);
    this.bytes += sign * sizeOf(entry);
    this.vector.countEntries(entry.writer, sign);
  }
}
