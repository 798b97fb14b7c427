/**
 * Validates the arguments that recipes share, and derives their keys. A derived key has the form
 * `NAME/KIND/PART/.keep`, where PART has no slash, so the key identifies the name and the part unambiguously.
 */
import { startsWith } from '../../base/bytes.ts';
import { isRecordName } from '../../base/history-keys.ts';
import { describeValue } from '../../base/option-table.ts';
import {
  ELECTION_PREFIX,
  HISTORY_PREFIX,
  KEEP_SUFFIX,
  SCHEDULE_INDEX_PREFIX,
  SCHEDULE_LABELS,
} from '../../base/protected-keys.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { INLINE_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { bufferCodec, type Codec } from './codecs.ts';
import { isIdempotencyRecord } from './idempotency-records.ts';
import { rejectOversizedKey } from './key-buffer.ts';
import { formatKey } from './key-in-errors.ts';
import { encodeHashes, ITEMS_PREFIX, SHARE_PREFIX } from './member-values.ts';

const NAME_BYTES_MAX = 1024;
/** The longest window, period or TTL of a recipe, which is about ten years. */
export const DURATION_MS_MAX: number = 3660 * 86_400_000;

/** Returns true if the name has a hash tag, as base/hash-slot.ts defines it. */
function hasTag(name: string): boolean {
  return /^[^{]*\{[^}]+\}/.test(name);
}

/** Returns why `name` cannot be the name of a recipe, or null if it can. */
export function nameProblem(name: string): string | null {
  if (name === '' || Buffer.byteLength(name) > NAME_BYTES_MAX) return `must have 1 to ${NAME_BYTES_MAX} bytes`;
  if (!name.isWellFormed()) return 'contains a lone surrogate, which UTF-8 cannot encode';
  if (/[{}]/.test(name) && !hasTag(name))
    return "has braces but no hash tag; remove them, or use a tag as in '{app}/a'";
  return name.endsWith(KEEP_SUFFIX) ? `ends with '${KEEP_SUFFIX}', which is reserved for the state of recipes` : null;
}

/** @throws KeyvalError KV_USAGE if `name` is not a string; KV_BAD_KEY if it cannot be the name of a recipe. */
export function requireName(call: string, name: string): void {
  if (typeof name !== 'string') throw usage(`${call}: the name must be a string, got ${describeValue(name)}`);
  const problem = nameProblem(name);
  if (problem !== null) throw new KeyvalError('KV_BAD_KEY', `${call}: the name ${describeValue(name)} ${problem}`);
}

/** @throws KeyvalError KV_USAGE unless `value` is an integer from 1 to `max`. */
export function requireInteger(call: string, what: string, value: number, max: number): void {
  if (Number.isInteger(value) && value >= 1 && value <= max) return;
  throw usage(`${call}: ${what} must be an integer from 1 to ${max}, got ${describeValue(value)}`);
}

/** @throws KeyvalError KV_USAGE unless `body` is a function. `call` is the method with its parameters. */
export function requireBody(call: string, body: unknown): void {
  if (typeof body !== 'function')
    throw usage(`${call} requires a function as its last argument, got ${describeValue(body)}`);
}

/** Creates the error for a caller that disagrees with others on the count of a barrier or latch. */
export function countMismatchError(kind: string, name: string, given: number, inUse: number): KeyvalError {
  const text = `the ${kind} ${formatKey(name)} is in use with a count of ${inUse}, got ${given}; pass the same count everywhere, or use another name`;
  return usage(text);
}

/**
 * Encodes any string as a key segment without slashes, braces or lone surrogates. Different IDs have different results.
 * @throws KeyvalError KV_USAGE if `id` is not a string; KV_BAD_KEY if it is longer than any key.
 */
export function escapeId(id: string): string {
  if (typeof id !== 'string') throw usage(`the ID must be a string, got ${describeValue(id)}`);
  rejectOversizedKey(id);
  return id.replace(/[%/{}\p{Surrogate}]/gu, (unit) => {
    const hex = unit.charCodeAt(0).toString(16).toUpperCase();
    return hex.length > 2 ? `%u${hex}` : `%${hex}`;
  });
}

type StateKind = 'barrier' | 'bucket' | 'distribute' | 'latch' | 'once' | 'rate' | 'schedule';

/** The form of a key `statePrefix(name, kind) + label + id + KEEP_SUFFIX`, and of its value. */
interface StateForm {
  readonly kind: StateKind;
  readonly label: string;
  readonly id: RegExp;
  readonly value: RegExp | ((value: Buffer, part: string) => boolean);
}

const EMPTY = /^$/;
const INTEGER = /^\d+$/;
const ESCAPED_ID = /^[^{}]*$/;
const MEMBER_ID = /^[0-9a-f]{24}$/;
const LATCH_ROUND = /^\d+ [0-9a-f]{16}$/;
const SCHEDULE_JSON = /^\{(?=.*"spec":")(?=.*"sinceMs":\d)(?=.*"retries":\d)/s;

type StateName =
  | 'barrierArrival'
  | 'barrierGate'
  | 'bucket'
  | 'counter'
  | 'latchCounted'
  | 'latchId'
  | 'latchRound'
  | 'memberItems'
  | 'memberShare'
  | 'period'
  | 'schedule'
  | 'scheduleControl'
  | 'scheduleHistory'
  | 'scheduleRestore';

/** Every key that a recipe writes under its name without the caller's codec. */
const STATE_FORMS: Readonly<Record<StateName, StateForm>> = {
  barrierArrival: { kind: 'barrier', label: '', id: /^[0-9a-f]{32}$/, value: /^\d+( \d+ \d+)?$/ },
  barrierGate: { kind: 'barrier', label: 'gate', id: EMPTY, value: INTEGER },
  bucket: { kind: 'bucket', label: '', id: ESCAPED_ID, value: /^\d+ \d+ \d+$/ },
  counter: { kind: 'rate', label: '', id: ESCAPED_ID, value: INTEGER },
  latchCounted: { kind: 'latch', label: 'state.counted', id: EMPTY, value: INTEGER },
  latchId: { kind: 'latch', label: 'id.', id: ESCAPED_ID, value: LATCH_ROUND },
  latchRound: { kind: 'latch', label: 'state.round', id: EMPTY, value: LATCH_ROUND },
  memberItems: { kind: 'distribute', label: ITEMS_PREFIX, id: MEMBER_ID, value: startsWithHash },
  memberShare: { kind: 'distribute', label: SHARE_PREFIX, id: MEMBER_ID, value: startsWithHash },
  period: { kind: 'once', label: '', id: /^\d+-\d+$/, value: /^(open|done)$/ },
  schedule: { kind: 'schedule', label: SCHEDULE_LABELS.state, id: EMPTY, value: SCHEDULE_JSON },
  // These keys end like a state key, but no schedule's name leads to such a state key.
  scheduleControl: { kind: 'schedule', label: SCHEDULE_LABELS.control, id: EMPTY, value: /^\{"pausedAtMs":/ },
  scheduleHistory: { kind: 'schedule', label: 'schedule{history}/state', id: EMPTY, value: /^\{"runs":\[/ },
  scheduleRestore: { kind: 'schedule', label: 'schedule{restore}/state', id: EMPTY, value: INTEGER },
};

function startsWithHash(value: Buffer, part: string): boolean {
  return startsWith(value, encodeHashes(part, []));
}

/** Returns the prefix of a recipe's keys. Except for a rate limiter's, they are in the partition of the key `name`. */
export function statePrefix(name: string, kind: StateKind): string {
  return kind === 'rate' || kind === 'bucket' || hasTag(name) ? `${name}/${kind}/` : `${name}/${kind}{${name}}/`;
}

/** Returns what follows `statePrefix` in a key. */
export function statePart(state: StateName, id = ''): string {
  return STATE_FORMS[state].label + id + KEEP_SUFFIX;
}

/** Returns a key of the recipe with this name. */
export function stateKey(name: string, state: StateName, id = ''): string {
  // Unlike `+`, `join` returns a flat string, so a recipe that retains the key does not also retain its parts.
  return [statePrefix(name, STATE_FORMS[state].kind), statePart(state, id)].join('');
}

/**
 * Returns whether a key and its value have the form of one of keyval's own records, which a listing of the prefix with
 * `prefixBytes` bytes omits. That is never so if the prefix itself names such records, as `NAME/rate/` does. Returns
 * null if the value decides and `value` is null.
 * @param codec The listing's codec, or null if it has no values. It then shows the records of `idempotent`, because any key with
 *   `KEEP_SUFFIX` could be one.
 */
export function isOwnRecord(
  { key, keyBytes }: { readonly key: string; readonly keyBytes: Uint8Array },
  value: Uint8Array | null,
  prefixBytes: number,
  codec: Codec<unknown> | null = bufferCodec,
): boolean | null {
  const form = recordFormOf(key, keyBytes);
  if (prefixBytes >= (form === null ? keyBytes.length : Buffer.byteLength(form.folder))) return false;
  const mayBeIdempotent = codec !== null && key.endsWith(KEEP_SUFFIX);
  if (mayBeIdempotent && value !== null && isIdempotencyRecord(value, codec)) return true;
  if (form === null) return mayBeIdempotent && value === null ? null : false;
  if (form.value === null) return true;
  if (value === null) return null;
  if (value.length > INLINE_VALUE_BYTES_MAX) return false;
  const bytes = Buffer.from(value.buffer, value.byteOffset, value.length);
  return typeof form.value === 'function' ? form.value(bytes) : form.value.test(bytes.toString('latin1'));
}

/** Returns true if `isOwnRecord` can be true for this key. It is much cheaper. */
export function mayBeOwnRecord(key: string): boolean {
  return key.endsWith(KEEP_SUFFIX) || key.startsWith(ELECTION_PREFIX);
}

interface RecordForm {
  /** The start of the key that identifies the kind of record, such as `NAME/rate`. */
  readonly folder: string;
  /** Accepts the values of such a record. It is null if the key alone identifies the record. */
  readonly value: RegExp | ((value: Buffer) => boolean) | null;
}

/** Returns the form of the record that a full key could be, or null if keyval writes no such key. */
function recordFormOf(key: string, keyBytes: Uint8Array): RecordForm | null {
  if (key.startsWith(ELECTION_PREFIX)) return { folder: ELECTION_PREFIX, value: /^\{"round":\d+,"lastDone":/ };
  if (!key.endsWith(KEEP_SUFFIX)) return null;
  if (isRecordName(keyBytes)) return { folder: HISTORY_PREFIX, value: null };
  if (key.startsWith(SCHEDULE_INDEX_PREFIX)) return { folder: SCHEDULE_INDEX_PREFIX, value: EMPTY };
  const found = parseStateKey(key);
  if (found === null) return null;
  const { kind, value } = STATE_FORMS[found.state];
  const accepts = typeof value === 'function' ? (bytes: Buffer) => value(bytes, found.part) : value;
  return { folder: `${found.name}/${kind}`, value: accepts };
}

/** The arguments of `stateKey` that lead to a key, and what follows `statePrefix` in it. */
export interface StateKey {
  readonly name: string;
  readonly state: StateName;
  readonly part: string;
}

const STATE_ENTRIES = Object.entries(STATE_FORMS) as readonly [StateName, StateForm][];

/** Returns the recipe that a full key belongs to, or null if `stateKey` returns no such key. */
export function parseStateKey(key: string): StateKey | null {
  if (!key.endsWith(KEEP_SUFFIX)) return null;
  const path = key.slice(0, -KEEP_SUFFIX.length);
  const segmentAt = path.lastIndexOf('/') + 1;
  for (const [state, { kind, label, id }] of STATE_ENTRIES) {
    const partAt = segmentAt - (label.lastIndexOf('/') + 1);
    if (!path.startsWith(label, partAt) || !id.test(path.slice(partAt + label.length))) continue;
    const prefix = path.slice(0, partAt);
    // A prefix that ends with a tag contains the name twice.
    const name = prefix.slice(0, prefix.endsWith('}/') ? (partAt - `/${kind}{}/`.length) / 2 : -`/${kind}/`.length);
    if (statePrefix(name, kind) === prefix && nameProblem(name) === null)
      return { name, state, part: key.slice(partAt) };
  }
  return null;
}

/**
 * Returns what follows `name` in the key of an item's lock. Its tag is the name's, or else the item's, or else the
 * item.
 */
export function itemSuffix(name: string, item: string): string {
  const tag = /^[^{]*\{([^}]+)\}/.exec(item)?.[1] ?? item;
  return `/item/${escapeId(item)}${hasTag(name) ? '' : `{${tag.toWellFormed()}}`}`;
}

/** Returns the key of a rate limiter's counter. It has a hash tag only if `name` has one. */
export function counterKey(name: string, id: string): string {
  return stateKey(name, 'counter', escapeId(id));
}

/** Returns the key of a token bucket. It differs from the counter's, so that a deployment can change the algorithm. */
export function bucketKey(name: string, id: string): string {
  return stateKey(name, 'bucket', escapeId(id));
}
