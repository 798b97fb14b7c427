/** Reads the keys of a transaction's units, including their large values (Y8) and their undeclared keys (Y11). */

import { hasMark } from '../../base/packed.ts';
import { ABSENT, type Attempt, type ReadEntry } from '../../client/transactions/attempt.ts';
import { KeyvalError } from '../../errors.ts';
import { ATOMIC_VALUE_BYTES_MAX, BULK_LIMITS, VALUE_PREFIX_BYTES } from '../../protocol/atomic-codec.ts';
import { usesValues, type ValueUse } from '../commands/command.ts';
import { latin1Of } from '../reply.ts';
import type { IndexCache } from './index-cache.ts';
import type { LargeValues } from './large-values.ts';
import { GUESSED_REVISION } from './overlay.ts';
import { BATCH_REPLY_BYTES_MAX, type Source } from './run.ts';
import { ScriptListings } from './script-listings.ts';
import type { Unit } from './unit.ts';

/** The total size of the values that a transaction may read, which bounds the gateway's memory for it. */
const READ_BYTES_MAX: number = 8 * 1024 * 1024;
/** The maximum total size of a batch's large values. Only its first unit may exceed it. */
const BATCH_LARGE_BYTES_MAX: number = 2 * 1024 * 1024;
/** The size of a connection's unsent replies at which a unit whose reply may be large has to wait. */
const OUTPUT_BYTES_MAX: number = 4 * 1024 * 1024;
/** The number of keys above which a script prefetches only short values, which fit into one page of a read. */
const PREFETCH_KEYS_MAX = 4096;
const SHORT_VALUE_BYTES = 64;
/**
 * The number of keys from which their types are looked up before a prefetch. For fewer keys, prefetching a useless
 * value costs less than looking up its type.
 */
const TYPE_LOOKUP_KEYS_MIN = 8;

export class Snapshot implements Source {
  /** The keys that the current attempt has read. */
  keys: readonly string[] = [];
  /** The total size of the values that the units may use. */
  bytes = 0;
  readonly #large: LargeValues;
  #attempt: Attempt | null = null;
  /** The keys whose values the units may use, unlike those that they only overwrite, delete or test. */
  #valueKeys: ReadonlySet<string> = new Set();
  /** The entries whose omitted values were found on this node, and the guesses of a discarded run. */
  readonly #completed: Map<string, ReadEntry> = new Map();
  /** The keys whose fetch has met a conflict. Later attempts read their values together with their revisions. */
  #unfetched: ReadonlySet<string> | null = null;
  /**
   * Whether to prefetch the values that scripts might read. Once those have exceeded the limit, only the values that
   * the scripts do read are fetched (Y14).
   */
  #prefetches = true;
  /** The size above which a read omits the values of other keys than `#valueKeys`. */
  #otherValueLimit = 0;
  /** The size of the values that the attempt has received, and the part of it from an abandoned prefetch. */
  #receivedBytes = 0;
  #excusedBytes = 0;
  #units: readonly Unit[] = [];
  #listings: ScriptListings | null = null;

  constructor(large: LargeValues) {
    this.#large = large;
  }

  entryOf(key: string): ReadEntry {
    return this.#completed.get(key) ?? this.#attempt?.entryOf(key) ?? ABSENT;
  }

  get indexes(): IndexCache {
    return this.#large.indexes;
  }

  get listings(): ScriptListings {
    this.#listings ??= new ScriptListings();
    return this.#listings;
  }

  covers(key: string, needsValue: boolean): boolean {
    const entry = this.#attempt?.entryOf(key);
    if (entry === undefined) return false;
    if (!needsValue || this.#valueKeys.has(key)) return true;
    return entry.value.length === entry.size && entry.size <= Math.max(VALUE_PREFIX_BYTES, this.#otherValueLimit);
  }

  guess(key: string, needsValue: boolean): void {
    const known = this.#completed.get(key) ?? this.#attempt?.entryOf(key);
    if (known !== undefined && (!needsValue || known.value.length === known.size)) return;
    const found = needsValue ? this.#guessValue(key) : this.#large.findHeader(key);
    this.#completed.set(key, found === null ? ABSENT : { ...(known ?? ABSENT), revision: GUESSED_REVISION, ...found });
  }

  #guessValue(key: string): Pick<ReadEntry, 'value' | 'size'> | null {
    const value = this.#large.find(key, 'any');
    if (value === null || this.bytes + value.length > READ_BYTES_MAX) return null;
    this.bytes += value.length;
    return { value, size: value.length };
  }

  /** Returns the size above which a read omits the key's value. It does not change while a request is in flight. */
  valueLimitOf(key: string): number {
    if (!this.#valueKeys.has(key)) return this.#otherValueLimit;
    return this.#unfetched?.has(key) ? BULK_LIMITS.valueBytes : ATOMIC_VALUE_BYTES_MAX;
  }

  /**
   * Receives the total size of the attempt's values after each page of a read.
   * @throws KeyvalError KV_TOO_LARGE if the units need too much.
   */
  onRead(bytes: number): void {
    this.#receivedBytes = bytes;
    const otherBytes = (this.keys.length - this.#valueKeys.size) * Math.max(VALUE_PREFIX_BYTES, this.#otherValueLimit);
    const countedBytes = bytes - this.#excusedBytes - otherBytes;
    if (countedBytes > READ_BYTES_MAX && !this.#stopPrefetching()) requireReadable(countedBytes);
  }

  /** Restricts the read to the values that the units are known to need. Returns false if that changes nothing. */
  #stopPrefetching(): boolean {
    if (!this.#prefetches || !this.#units.some(({ calls }) => calls.some(({ script }) => script !== null)))
      return false;
    this.#prefetches = false;
    this.#excusedBytes = this.#receivedBytes;
    this.#valueKeys = this.#valueKeysOf(this.#units);
    return true;
  }

  #valueKeysOf(units: readonly Unit[]): Set<string> {
    const keys = new Set<string>();
    for (const { calls, valueKeys, testedKeys } of units) {
      let widestUse: ValueUse = 'none';
      for (const call of calls) {
        const use = call.script && call.command.valueUseOf?.(call.script);
        if (use) this.#addPrefetched(keys, call.keys, use);
        else if (usesValues(call) && !call.command.valueUseOf) for (const key of call.keys) keys.add(key);
        if (use && use !== 'none' && widestUse !== 'any') widestUse = use;
      }
      if (testedKeys !== null) this.#addPrefetched(keys, [...testedKeys], widestUse);
      if (valueKeys !== null) for (const key of valueKeys) keys.add(key);
    }
    return keys;
  }

  /** Adds the keys whose values a script might read, which saves it another read and run. */
  #addPrefetched(keys: Set<string>, candidates: readonly string[], use: ValueUse): void {
    if (use === 'none') return;
    if (!this.#prefetches || candidates.length > PREFETCH_KEYS_MAX) {
      this.#otherValueLimit = SHORT_VALUE_BYTES;
      return;
    }
    const skipsStrings = use === 'collections' && candidates.length >= TYPE_LOOKUP_KEYS_MIN;
    for (const key of candidates) {
      const header = skipsStrings ? this.#large.findHeader(key) : null;
      if (header === null || hasMark(latin1Of(header.value, 0, header.value.length))) keys.add(key);
    }
  }

  /**
   * Reads what the units need and `attempt` still lacks. Returns the leading units that can run together, which are
   * none if the first must wait for its client.
   * @throws KeyvalError KV_CONFLICT if an earlier read is outdated, or KV_TOO_LARGE if the units need too much.
   */
  async read(attempt: Attempt, units: readonly Unit[], declared: readonly string[]): Promise<readonly Unit[]> {
    if (attempt !== this.#attempt) this.#listings?.onConflict();
    if (this.#listings !== null) await this.#listings.fetch();
    // The further keys must come from a state with the same TTLs.
    if (attempt === this.#attempt) for (const key of this.keys) attempt.checkTtl(key);
    else {
      this.#attempt = attempt;
      this.keys = declared;
      this.#receivedBytes = 0;
      this.#excusedBytes = 0;
    }
    if (this.#completed.size > 0) this.#completed.clear();
    this.#units = units;
    this.#valueKeys = this.#valueKeysOf(units);
    if (units.some(({ undeclared }) => undeclared !== null))
      this.keys = [...new Set([...this.keys, ...units.flatMap(({ undeclared }) => [...(undeclared ?? [])])])];
    await attempt.readEntries(this.keys);
    return this.#completeValues(attempt, units);
  }

  #completeValues(attempt: Attempt, units: readonly Unit[]): Promise<readonly Unit[]> | readonly Unit[] {
    this.bytes = 0;
    let hasLargeValue = false;
    for (const key of this.#valueKeys) {
      const entry = attempt.entryOf(key);
      if (this.#largeBytesOf(entry) > 0) hasLargeValue = true;
      else this.bytes += entry.value.length;
    }
    return hasLargeValue || this.bytes > READ_BYTES_MAX ? this.#readLargeValues(attempt, units) : units;
  }

  /** Returns the size of a value that is large or was omitted, and 0 for other values and those above the limit. */
  #largeBytesOf({ size, value }: ReadEntry): number {
    return size > Math.min(value.length, ATOMIC_VALUE_BYTES_MAX) && size <= BULK_LIMITS.valueBytes ? size : 0;
  }

  async #readLargeValues(attempt: Attempt, all: readonly Unit[]): Promise<readonly Unit[]> {
    let selected = this.#select(all);
    if (this.bytes + selected.bytes > READ_BYTES_MAX && this.#stopPrefetching())
      return this.#completeValues(attempt, all);
    requireReadable(this.bytes + selected.bytes);
    // Each reply can be another copy of a value.
    const replyBytes = selected.bytes * selected.units.reduce((sum, { valueCount }) => sum + valueCount, 0);
    await this.#large.reserve(this, Math.max(selected.bytes, Math.min(replyBytes, BATCH_REPLY_BYTES_MAX)));
    // A client may have fallen behind during the wait.
    selected = this.#select(selected.units);
    this.bytes += selected.bytes;
    this.#valueKeys = selected.keys;
    const lacking: string[] = [];
    for (const key of selected.keys) {
      const entry = attempt.entryOf(key);
      if (entry.value.length >= this.#largeBytesOf(entry)) continue;
      const value = this.#large.find(key, entry.revision);
      if (value === null) lacking.push(key);
      else this.#completed.set(key, { ...entry, value });
    }
    if (lacking.length === 0) return selected.units;
    const earlier = this.#unfetched;
    this.#unfetched = new Set([...(earlier ?? []), ...lacking]);
    await attempt.readOmittedValues(lacking);
    this.#unfetched = earlier;
    for (const key of lacking) this.#large.remember(key, attempt.revisionOf(key), attempt.entryOf(key).value);
    return selected.units;
  }

  /** Returns the leading units that fit into a batch, the keys of their values, and the size of the large ones. */
  #select(all: readonly Unit[]): { units: Unit[]; keys: Set<string>; bytes: number } {
    const selected = { units: [] as Unit[], keys: new Set<string>(), bytes: 0 };
    const sizeOf = (keys: string[]): number =>
      keys.reduce((sum, key) => sum + this.#largeBytesOf(this.entryOf(key)), 0);
    for (const unit of all) {
      const keys = [...this.#valueKeysOf([unit])];
      const addedBytes = sizeOf(keys.filter((key) => !selected.keys.has(key)));
      if (unit !== all[0] && addedBytes > 0 && selected.bytes + addedBytes > BATCH_LARGE_BYTES_MAX) break;
      if (mustAwaitClient(unit, sizeOf(keys))) {
        if (unit === all[0]) unit.awaitedBytes = Math.min(sizeOf(keys), READ_BYTES_MAX);
        break;
      }
      selected.units.push(unit);
      selected.bytes += addedBytes;
      for (const key of keys) selected.keys.add(key);
    }
    return selected;
  }
}

/** @throws KeyvalError KV_TOO_LARGE if a transaction may not read this many bytes. */
function requireReadable(bytes: number): void {
  if (bytes <= READ_BYTES_MAX) return;
  const text = `a command, script or MULTI block may read at most ${READ_BYTES_MAX} bytes of values, but its keys hold at least ${bytes}; use fewer keys`;
  throw new KeyvalError('KV_TOO_LARGE', text);
}

/** Returns true if a unit could return `bytes` of large values, for which its connection has no memory. */
function mustAwaitClient({ calls, effect, valueCount, awaitedBytes }: Unit, bytes: number): boolean {
  const connection = calls[0]?.connection;
  if (bytes === 0 || valueCount === 0 || awaitedBytes > 0 || connection === undefined) return false;
  // The wait fails for a closed connection, which spares the reads whose replies no client would receive.
  if (connection.isClosed) return effect === 'read';
  const { outputBytes, gateway } = connection;
  return outputBytes >= OUTPUT_BYTES_MAX || outputBytes + bytes >= gateway.buffers.shareBytes;
}
