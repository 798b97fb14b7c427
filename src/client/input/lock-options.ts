/** Defines and validates the options of `lock`, `tryLock` and `convert`, and applies their defaults. */

import { LockMode } from '../../base/lock-mode.ts';
import { anything, describeValue, flag, type Kinds, number, OptionTable, text } from '../../base/option-table.ts';
import { type KeyvalError, usage } from '../../errors.ts';
import { LEASE_MS_MAX, LEASE_MS_MIN, LOCK_DELAY_MS_MAX } from '../../protocol/limits.ts';
import { LABEL_BYTES_MAX } from '../../protocol/write.ts';
import { type RequestOptions, requestKinds } from './request-options.ts';

const modes: {
  readonly exclusive: number;
  readonly 'protected-write': number;
  readonly 'protected-read': number;
  readonly read: number;
  readonly 'concurrent-write': number;
  readonly 'concurrent-read': number;
  readonly null: number;
} = {
  exclusive: LockMode.exclusive,
  'protected-write': LockMode.protectedWrite,
  'protected-read': LockMode.protectedRead,
  read: LockMode.protectedRead,
  'concurrent-write': LockMode.concurrentWrite,
  'concurrent-read': LockMode.concurrentRead,
  null: LockMode.null,
};

/**
 * The mode of a lock, which determines who else may hold the lock at the same time. Every mode is compatible with
 * `null`.
 *
 * - `exclusive`: a single holder.
 * - `protected-write`: a single writer, alongside `concurrent-read` holders.
 * - `protected-read`, or its alias `read`: any number of readers and no writer.
 * - `concurrent-write`: any number of writers that coordinate by other means, alongside `concurrent-read` holders.
 * - `concurrent-read`: a reader that tolerates writers. It conflicts only with `exclusive`.
 * - `null`: a placeholder that blocks no other holder and can be converted to another mode later.
 */
export type LockModeName = keyof typeof modes;

/** A lock mode as reported by locks and lock listings, where the alias `read` appears as `protected-read`. */
export type FullLockModeName = Exclude<LockModeName, 'read'>;

export const MODE_NAMES = Object.keys(modes) as readonly LockModeName[];

/** Returns the full name of a numeric lock mode. */
export function modeName(mode: number): FullLockModeName {
  return MODE_NAMES.find((name) => modes[name] === mode && name !== 'read') as FullLockModeName;
}

/**
 * Returns the numeric lock mode for a name.
 * @throws KeyvalError KV_USAGE if the name is unknown.
 */
export function modeOf(name: LockModeName): number {
  if (typeof name === 'string' && Object.hasOwn(modes, name)) return modes[name];
  if (name === null) throw usage("mode must be a string, got null; for the null lock mode, pass the string 'null'");
  throw usage(`unknown lock mode ${describeValue(name)}; use ${MODE_NAMES.join(', ')}`);
}

/** The options of `Lock.convert`. They also apply when a lock is acquired. */
export interface ConvertOptions extends RequestOptions {
  /**
   * How long to retry while the cluster cannot take the request, in milliseconds; default: the client's `timeoutMs`. It
   * does not limit the wait for a lock that another client holds: use `waitMs` for that.
   */
  readonly timeoutMs?: number;
  /**
   * The maximum time to wait for other holders, in milliseconds; 0 tries only once. By default, the request waits until
   * the lock is granted or `signal` aborts.
   */
  readonly waitMs?: number;
  /**
   * Whether to fetch the key's value and revision along with the lock, as `lock.value` and `lock.revision`. The default
   * is true.
   */
  readonly fetch?: boolean;
}

/** The options of `lock` and `tryLock`. */
export interface LockOptions extends ConvertOptions {
  /** The lock mode. The default is `exclusive`. */
  readonly mode?: LockModeName;
  /**
   * The lock's lease in milliseconds, from 100 to the nodes' `--max-lease`. The default is the client's `leaseMs`. If
   * the client already uses six other lease lengths, the lease may be rounded up, to less than twice the requested
   * length.
   */
  readonly leaseMs?: number;
  /**
   * Whether the client renews the lease automatically. The default is true. With false, the lock expires after its
   * lease unless you call `lock.extend()`. A nested call that re-acquires such a lock must also pass `renew: false`, or
   * it fails with KV_USAGE.
   */
  readonly renew?: boolean;
  /**
   * The lock-delay in milliseconds, at most 3,600,000: how long the key stays locked after the holder loses the lock
   * without releasing it. This gives the holder's in-flight work time to finish. The default is 0.
   */
  readonly delayMs?: number;
  /**
   * How long the caller may hold the lock, in milliseconds; default: no limit. At the limit, `lock.signal` aborts with
   * KV_LOCK_LOST. The lock stays held for cleanup, and is lost one lease later unless it has been released.
   */
  readonly maxHoldMs?: number;
  /**
   * A description of the lock's purpose, shown in lock listings. It may have at most 255 bytes and is empty by default.
   */
  readonly label?: string;
  /**
   * A `Lock` or `LockGroup` that the caller holds on the key. The call re-enters it, in the same or a weaker mode,
   * instead of waiting for it. If the call names several keys, this must hold at least one of them. The call acquires
   * the others.
   */
  readonly within?:
    | { readonly mode: FullLockModeName; readonly held: boolean }
    | { readonly locks: readonly unknown[] }
    | undefined;
}

/** The options of `tryLock`, which never waits. */
export type TryLockOptions = Omit<LockOptions, 'waitMs'>;

/**
 * Marks a callback that is passed in the position of the options. Every function has this type. It shares a property
 * with `LockOptions`, so that TypeScript accepts a stub of `lock` whose second parameter is only the options.
 */
export type InPlaceOfOptions = { readonly leaseMs?: never };

const convertKinds: Kinds<ConvertOptions> = { ...requestKinds, waitMs: number, fetch: flag };
/** The table accepts any `mode`, because `modeOf` validates it. */
const takeKinds: Kinds<Omit<LockOptions, keyof ConvertOptions>> = {
  mode: anything,
  leaseMs: number,
  renew: flag,
  delayMs: number,
  maxHoldMs: number,
  label: text,
  within: anything,
};
const lockKinds: Kinds<LockOptions> = { ...takeKinds, ...convertKinds };
const { waitMs: _, ...tryLockKinds } = lockKinds;

export const lockTable: OptionTable<LockOptions> = new OptionTable('lock', lockKinds);
export const tryLockTable: OptionTable<TryLockOptions> = new OptionTable('tryLock', tryLockKinds);
export const convertTable: OptionTable<ConvertOptions> = new OptionTable('convert', convertKinds);

export interface WaitSettings {
  /**
   * The maximum wait in milliseconds. 0 tries once, and Infinity waits until the lock is granted or `signal` aborts.
   */
  readonly waitMs: number;
  /** How long to retry while the cluster cannot take the request, in milliseconds. */
  readonly timeoutMs: number;
  /** True if the grant should include the value of the lock's key (L8). */
  readonly fetch: boolean;
  readonly signal: AbortSignal | undefined;
  readonly failFast?: boolean | undefined;
}

export interface LockSettings extends WaitSettings {
  readonly mode: number;
  readonly leaseMs: number;
  /** The lease that the caller specified, which the cluster's limit must not shorten; 0 if there is none. */
  readonly minLeaseMs: number;
  readonly renew: boolean;
  readonly delayMs: number;
  readonly maxHoldMs: number;
  readonly label: string;
  /** `LOCK_SKIPS_GRACE` for a registration (C22), `LOCK_STEALS` for a stolen Web Lock (C30), and otherwise 0. */
  readonly flags: number;
  /** The number of permits and the limit if the request is for a semaphore (C24), and otherwise null. */
  readonly permits: { readonly count: number; readonly limit: number } | null;
  /** Observes a request for permits, or one whose successors must not overtake it (C29). It is null for others. */
  readonly progress: LockProgress | null;
  /** True if a recipe requests the lock. */
  readonly isForRecipe?: boolean;
}

/** Receives the events of a lock request that its promise does not show. */
export interface LockProgress {
  /** Called when the request has joined the replicated queue, and again after each retry. */
  onQueued?(): void;
  /** Called before a request fails that a node may have received. The promise resolves when it has been cancelled. */
  onCancel?(acknowledged: Promise<void>): void;
  /** Called when a request for permits finds its semaphore in use with another limit (C24). */
  onOtherLimit?(limit: number): void;
}

interface Defaults {
  readonly timeoutMs: number;
  readonly leaseMs: number;
}

/**
 * Validates the options that control a lock wait and applies their defaults.
 * @throws KeyvalError KV_USAGE if an option is out of range.
 */
export function waitSettings(options: ConvertOptions, defaults: Defaults): WaitSettings {
  const { waitMs = Number.POSITIVE_INFINITY, timeoutMs = defaults.timeoutMs, fetch = true, signal, failFast } = options;
  if (!(waitMs >= 0)) throw usage(`waitMs must be 0 or more, got ${waitMs}`);
  if (!(timeoutMs > 0)) throw usage(`timeoutMs must be above 0, got ${timeoutMs}`);
  return { waitMs, timeoutMs, fetch, signal, failFast };
}

/**
 * Validates the options of a lock request and applies their defaults.
 * @throws KeyvalError KV_USAGE if an option is invalid.
 */
export function lockSettings(options: LockOptions, defaults: Defaults): LockSettings {
  const { mode = 'exclusive', leaseMs = defaults.leaseMs, renew = true, delayMs = 0, label = '' } = options;
  const { maxHoldMs = Number.POSITIVE_INFINITY } = options;
  if (!(maxHoldMs > 0)) throw usage(`maxHoldMs must be above 0, got ${maxHoldMs}; omit it for no limit`);
  if (!Number.isInteger(delayMs) || delayMs < 0 || delayMs > LOCK_DELAY_MS_MAX)
    throw usage(`delayMs must be an integer from 0 to ${LOCK_DELAY_MS_MAX}, got ${delayMs}`);
  if (typeof label !== 'string' || Buffer.byteLength(label) > LABEL_BYTES_MAX)
    throw usage(`label must be a string of at most ${LABEL_BYTES_MAX} bytes`);
  return {
    ...waitSettings(options, defaults),
    mode: modeOf(mode),
    leaseMs: validateLease(leaseMs),
    minLeaseMs: options.leaseMs ?? 0,
    renew,
    delayMs,
    maxHoldMs,
    label,
    flags: 0,
    permits: null,
    progress: null,
  };
}

/**
 * Validates a lease length and returns it.
 * @throws KeyvalError KV_USAGE if it is not an integer in the allowed range.
 */
export function validateLease(leaseMs: number): number {
  if (Number.isInteger(leaseMs) && leaseMs >= LEASE_MS_MIN && leaseMs <= LEASE_MS_MAX) return leaseMs;
  const limit = leaseMs > LEASE_MS_MAX ? "; the nodes' --max-lease may set a lower limit" : '';
  throw usage(`leaseMs must be an integer from ${LEASE_MS_MIN} to ${LEASE_MS_MAX}, got ${leaseMs}${limit}`);
}

/** Creates the error for a call of `method` whose last argument is not a function. */
export function missingBodyError(method: string, second: unknown, third: unknown): KeyvalError {
  if (typeof second === 'function')
    return usage(`${method} expects the options before the callback: ${method}(key, options, callback)`);
  const given = third ?? (second instanceof Promise ? second : undefined);
  const instead = given === undefined ? '' : `, got ${describeValue(given)}`;
  return usage(`${method} requires a function as its last argument${instead}`);
}
