/** Reads the keys of a transaction's units, including their large values (Y8) and their undeclared keys (Y11). */
import type { Attempt, ReadEntry } from '../../client/transactions/attempt.ts';
import { KeyvalError } from '../../errors.ts';
import { ATOMIC_VALUE_BYTES_MAX, type AtomicLimits } from '../../protocol/atomic-codec.ts';
import { rightsOf } from '../commands/command.ts';
import type { LargeValues } from './large-values.ts';
import { ABSENT } from './overlay.ts';
import { BATCH_REPLY_BYTES_MAX, type Source } from './run.ts';
import type { Unit } from './unit.ts';

/** The total size of the values that a transaction may read, which bounds the gateway's memory for it. */
const READ_BYTES_MAX: number = 8 * 1024 * 1024;
/** A batch ends before the unit with which its large values would exceed this size. */
const BATCH_LARGE_BYTES_MAX: number = 2 * 1024 * 1024;
/** A unit whose reply may be large waits while its client has yet to receive this much. */
const OUTPUT_BYTES_MAX: number = 4 * 1024 * 1024;

export class Snapshot implements Source {
  /** The keys that the current attempt has read. */
  keys: readonly string[] = [];
  /** The total size of the values that the units may use. */
  bytes = 0;
  readonly #large: LargeValues;
  readonly #limits: AtomicLimits;
  #attempt: Attempt | null = null;
  /** The keys whose values the units may use, unlike those that they only overwrite, delete or test. */
  #valueKeys: ReadonlySet<string> = new Set();
  /** The entries whose omitted values were found on this node, and the guesses of a discarded run. */
  readonly #completed: Map<string, ReadEntry> = new Map();
  /** The keys whose fetch has met a conflict. Later attempts read their values together with their revisions. */
  #unfetched: readonly string[] = [];

  constructor(large: LargeValues, limits: AtomicLimits) {
    this.#large = large;
    this.#limits = limits;
  }

  entryOf(key: string): ReadEntry {
    return this.#completed.get(key) ?? this.#attempt?.entryOf(key) ?? ABSENT;
  }

  covers(key: string): boolean {
    return this.#valueKeys.has(key);
  }

  guess(key: string): void {
    const value = this.#completed.has(key) ? null : this.#large.find(key, 'any');
    if (value === null || this.bytes + value.length > READ_BYTES_MAX) return;
    this.bytes += value.length;
    this.#completed.set(key, { ...ABSENT, revision: 1n, value, size: value.length });
  }

  /** Returns the size above which a read omits the key's value. */
  valueLimitOf(key: string): number {
    if (!this.#valueKeys.has(key)) return 0;
    return this.#unfetched.includes(key) ? this.#limits.valueBytes : ATOMIC_VALUE_BYTES_MAX;
  }

  /**
   * Reads what the units need and `attempt` still lacks. Returns the leading units that can run together, which are none
   * if the first must wait for its client.
   * @throws KeyvalError KV_CONFLICT if an earlier read is outdated, or KV_TOO_LARGE if the units need too much.
   */
  async read(attempt: Attempt, units: readonly Unit[], declared: readonly string[]): Promise<readonly Unit[]> {
    // The further keys must come from a state with the same TTLs.
    if (attempt === this.#attempt) for (const key of this.keys) attempt.checkTtl(key);
    else {
      this.#attempt = attempt;
      this.keys = declared;
    }
    if (this.#completed.size > 0) this.#completed.clear();
    this.#valueKeys = valueKeysOf(units);
    if (units.some(({ undeclared }) => undeclared !== null))
      this.keys = [...new Set([...this.keys, ...this.#valueKeys])];
    await attempt.readEntries(this.keys);
    this.bytes = 0;
    let hasLargeValue = false;
    for (const key of this.#valueKeys) {
      const entry = attempt.entryOf(key);
      if (this.#largeBytesOf(entry) > 0) hasLargeValue = true;
      else this.bytes += entry.value.length;
    }
    return hasLargeValue ? this.#readLargeValues(attempt, units) : units;
  }

  /** Returns the size of a value that is large or was omitted, and 0 for other values and those above the limit. */
  #largeBytesOf({ size, value }: ReadEntry): number {
    return size > Math.min(value.length, ATOMIC_VALUE_BYTES_MAX) && size <= this.#limits.valueBytes ? size : 0;
  }

  async #readLargeValues(attempt: Attempt, all: readonly Unit[]): Promise<readonly Unit[]> {
    let selected = this.#select(all);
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
    this.#unfetched = [...earlier, ...lacking];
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
      const keys = [...valueKeysOf([unit])];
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
export function requireReadable(bytes: number): void {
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

function valueKeysOf(units: readonly Unit[]): Set<string> {
  const keys = new Set<string>();
  for (const { calls, undeclared } of units) {
    for (const call of calls)
      if (call.command.opensCollections || (!call.command.ignoresValues && rightsOf(call).includes('read')))
        for (const key of call.keys) keys.add(key);
    if (undeclared !== null) for (const key of undeclared) keys.add(key);
  }
  return keys;
}
