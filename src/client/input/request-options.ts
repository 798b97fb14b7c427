/** Defines the options of client requests. They are validated against an `OptionTable` before a request is sent. */
import { anything, type Kinds, number, type OptionTable, signal } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';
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
}

/** The options of reads such as `get`, `getEntry` and `getMany`. */
export interface ReadOptions extends RequestOptions {
  /** The consistency level of this read. The default is the client's `reads` option. */
  readonly reads?: ReadMode;
}

/** The options that every write accepts. */
export interface WriteOptions extends RequestOptions {
  /**
   * Applies the write only while this lock is still held with this fencing token; otherwise the write fails with
   * KV_FENCED. Pass a `Lock` or `{ key, token }`. By default, a write ignores locks.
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

/** The options of `delete`. */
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
  if (fault !== null) throw new KeyvalError('KV_USAGE', fault);
}

export const requestKinds: Kinds<RequestOptions> = { timeoutMs: number, signal };
/** The option types of reads. Any `reads` value is accepted here, because `readFlagsOf` validates it. */
export const readKinds: Kinds<ReadOptions> = { ...requestKinds, reads: anything };
