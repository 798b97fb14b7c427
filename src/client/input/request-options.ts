/** Defines the options of client requests. They are validated against an `OptionTable` before a request is sent. */
import {
  anything,
  describeValue,
  flag,
  type Kinds,
  number,
  type OptionTable,
  signal,
} from '../../base/option-table.ts';
import { usage } from '../../errors.ts';
import type { Fence } from './fence.ts';
import type { ReadMode } from './options.ts';

/** The options that every request accepts. */
export interface RequestOptions {
  /** The timeout of the request in milliseconds, including retries. The default is the client's `timeoutMs` (5000). */
  readonly timeoutMs?: number;
  /**
   * Aborts the request with KV_ABORTED. A write that was already sent may still take effect, so it fails with
   * KV_AMBIGUOUS instead.
   */
  readonly signal?: AbortSignal;
  /**
   * Whether the call fails immediately once its partition has been unavailable for 2.5 s, instead of retrying until its
   * timeout. The default is the client's `failFast` option.
   */
  readonly failFast?: boolean | undefined;
}

/** The options of reads such as `get`, `getEntry` and `getMany`. */
export interface ReadOptions extends RequestOptions {
  /** The consistency level of this read. The default is the client's `reads` option. */
  readonly reads?: ReadMode;
}

/** The options of `history`. `timeoutMs` applies to each request. */
export interface HistoryOptions extends RequestOptions {
  /** Whether to fetch the values as well as the revisions and times. The default is true. */
  readonly values?: boolean;
}

/** The options that every write accepts. */
export interface WriteOptions extends RequestOptions {
  /**
   * Applies the write only while this lock is still held with this fencing token; otherwise the write fails with
   * KV_FENCED. Pass a `Lock`, a `LockGroup` or `{ key, token }`. By default, a write ignores locks.
   */
  readonly fence?: Fence;
}

/** The options of `incr`. */
export interface IncrementOptions extends WriteOptions {
  /**
   * The TTL in milliseconds if this call creates the key; by default, the key does not expire. An existing key keeps
   * its TTL.
   */
  readonly ttlMs?: number;
}

/** The options of `delete` and `rollback`. */
export interface DeleteOptions extends WriteOptions {
  /** Applies the write only if the key has this revision; otherwise the write fails with KV_CONFLICT. */
  readonly ifRevision?: bigint;
}

/** The options of `expire` and `touch`. */
export type ExpireOptions = DeleteOptions;

/** The options of `cas`. */
export interface SwapOptions extends WriteOptions {
  /** The key's time to live, in milliseconds. By default, the key does not expire. */
  readonly ttlMs?: number;
}

/** The options of `put` and `set`. */
export interface PutOptions extends WriteOptions {
  /** The key's time to live, in milliseconds. By default, the key does not expire. */
  readonly ttlMs?: number;
  /**
   * Writes only if the key has this revision, where 0n means that the key does not exist; otherwise the write fails
   * with KV_CONFLICT.
   */
  readonly ifRevision?: bigint;
  /**
   * If true, writes only if the key does not exist; otherwise the write fails with KV_CONFLICT. The default is false.
   */
  readonly ifAbsent?: boolean;
}

/** The options of `Lock.put`. */
export interface LockPutOptions extends Omit<PutOptions, 'fence'> {
  /**
   * Whether the key is deleted as soon as the lock is no longer held in exclusive mode. An ephemeral key has no TTL and
   * at most 64 KiB, only the holder can change it, and it is never stored or backed up. The default is false.
   */
  readonly ephemeral?: boolean;
}

/**
 * Validates an options object against the table of accepted options.
 * @throws KeyvalError KV_USAGE if an option is unknown or has the wrong type.
 */
export function validateOptions<T extends object>(table: OptionTable<T>, options: T | undefined): void {
  if (options === undefined) return;
  const fault = table.validate(options);
  if (fault !== null) throw usage(fault);
}

export const requestKinds: Kinds<RequestOptions> = { timeoutMs: number, signal, failFast: flag };
/** The option types of reads. Any `reads` value is accepted here, because `readFlagsOf` validates it. */
export const readKinds: Kinds<ReadOptions> = { ...requestKinds, reads: anything };

/**
 * Maps each upper-cased Redis SET option to its keyval equivalent. `expiration` and `condition` are option names of
 * node-redis.
 */
const REPLACEMENTS: ReadonlyMap<string, string> = new Map([
  ['EX', '{ ttlMs: seconds * 1000 }'],
  ['PX', '{ ttlMs: milliseconds }'],
  ['EXAT', '{ ttlMs: unixSeconds * 1000 - Date.now() }'],
  ['PXAT', '{ ttlMs: unixMilliseconds - Date.now() }'],
  ['EXPIRATION', '{ ttlMs: milliseconds }'],
  ['KEEPTTL', 'kv.atomic([{ put: key, value, keepTtl: true }])'],
  ['NX', '{ ifAbsent: true }'],
  ['XX', '{ ifRevision } with the revision that getEntry returns'],
  ['CONDITION', '{ ifAbsent: true } or { ifRevision }'],
]);

/**
 * Rejects invalid options, and any argument after them: ignoring `'EX', 10` would store a key that never expires.
 * @throws KeyvalError KV_USAGE
 */
export function validatePutOptions(
  method: 'put' | 'set',
  table: OptionTable<PutOptions>,
  options: PutOptions | undefined,
  surplus: readonly unknown[] = [],
): void {
  const fault = options === undefined ? null : table.validate(options);
  if (fault === null && surplus.every((argument) => argument === undefined)) return;
  const redis = [options, ...surplus].flatMap(namesIn).find((name) => REPLACEMENTS.has(name.toUpperCase()));
  if (redis !== undefined) {
    const replacement = REPLACEMENTS.get(redis.toUpperCase()) as string;
    const fix = replacement.startsWith('{') ? `pass ${replacement} as the third argument` : `use ${replacement}`;
    throw usage(`${method}: the Redis option ${redis} is not supported; ${fix}`);
  }
  throw usage(fault ?? `${method} takes a key, a value and one object of options, but got more`);
}

function namesIn(argument: unknown): string[] {
  if (typeof argument === 'string') return [argument];
  return typeof argument === 'object' && argument !== null ? Object.keys(argument) : [];
}

/** @throws KeyvalError KV_USAGE unless `extra` is undefined. `call` is the method with the parameters that it has. */
export function rejectExtraArgument(call: string, extra: unknown, advice: string): void {
  if (extra !== undefined) throw usage(`${call} takes no further argument, got ${describeValue(extra)}; ${advice}`);
}

/**
 * Other values are ignored, because a bound `close` is often a listener that receives an event or a signal name.
 * @throws KeyvalError KV_USAGE if `extra` is a plain object.
 */
export function rejectCloseOptions(call: string, extra: unknown): void {
  if (extra?.constructor === Object) rejectExtraArgument(call, extra, 'it has no options');
}
