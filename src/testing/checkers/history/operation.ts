/**
 * One operation of a client history: the client, its request, the response and their timestamps. A single flat class
 * holds the fields of all operation kinds, because a history can have millions of operations.
 */

/** The operation kinds in the order in which reports list them, each with the type of object that it acts on. */
export const families = {
  get: 'register',
  put: 'register',
  del: 'register',
  cas: 'register',
  incr: 'register',
  expire: 'register',
  acquire: 'lock',
  renew: 'lock',
  release: 'lock',
  keepalive: 'session',
  close: 'session',
  holder: 'lock',
  fwrite: 'fence',
  sadd: 'set',
  sread: 'set',
} as const;

export type OperationKind = keyof typeof families;
export const operationKinds: readonly OperationKind[] = Object.keys(families) as OperationKind[];

/**
 * The outcome of an operation. `ok` means that it took effect, and `fail` that it definitely did not. `unknown` means
 * that it may have taken effect or may still do so later.
 */
export type Outcome = 'ok' | 'fail' | 'unknown';

/**
 * The consistency level of a read. `lin` is linearizable, `stale` may return any earlier value, and `mono` is like
 * `stale` but never goes back to an older version for the same client.
 */
export type Level = 'lin' | 'stale' | 'mono';

/** The value of a key, or null if the key does not exist. */
export type Value = string | null;

export class Operation {
  readonly id: number;
  readonly client: string;
  readonly kind: OperationKind;
  /** The key. It is empty for `keepalive` and `close`, which apply to all locks of a session. */
  readonly key: string;
  readonly level: Level;
  /** The one-based line number of the request in the history file. */
  readonly line: number;
  /**
   * The recorded time of the request, in nanoseconds. `answeredAt` is the time of the response, or Infinity if there
   * was none.
   */
  readonly sentAt: number;
  answeredAt: number = Number.POSITIVE_INFINITY;
  outcome: Outcome = 'unknown';

  /**
   * The start of the interval [`call`, `ret`] in which the operation can have taken effect, in nanoseconds. The
   * interval is the recorded one, widened on each side by half the clock skew. If the outcome is unknown, `ret` is
   * Infinity unless the history's `late` setting bounds it.
   */
  call: number;
  ret: number = Number.POSITIVE_INFINITY;

  // ---- request fields
  /**
   * The value written by `put` or `cas`, the element added by `sadd`, or the increment of `incr` as a decimal string.
   */
  value: string | undefined = undefined;
  /** The value that a `cas` expects. Null requires the key not to exist. */
  expected: Value | undefined = undefined;
  /** The version that a `cas` expects. "0" requires the key not to exist. */
  expectedVersion: string | undefined = undefined;
  /**
   * The key's TTL for `put`, `cas`, `incr` and `expire`, or the lease duration for `acquire` and `renew`, in
   * nanoseconds. `incr` applies the TTL only if it creates the key.
   */
  ttl: number | undefined = undefined;
  session: string | undefined = undefined;
  /** The fencing token sent with `renew`, `release` or `fwrite`, or returned by `acquire` or `holder`. */
  token: string | undefined = undefined;

  // ---- response fields
  /** The value returned by `get` or `incr`, the conflicting value for a failed `cas`, or the value removed by `del`. */
  found: Value | undefined = undefined;
  version: string | undefined = undefined;
  /**
   * The boolean result: whether the key existed for `del` and `expire`, whether the lock was granted for `acquire`, and
   * otherwise whether the request was accepted.
   */
  accepted: boolean | undefined = undefined;
  /** The session that a `holder` query returned, or null if it reported the lock as free. */
  holder: string | null | undefined = undefined;
  elements: readonly string[] | undefined = undefined;

  constructor(
    id: number,
    client: string,
    kind: OperationKind,
    key: string,
    level: Level,
    line: number,
    sentAt: number,
  ) {
    this.id = id;
    this.client = client;
    this.kind = kind;
    this.key = key;
    this.level = level;
    this.line = line;
    this.sentAt = sentAt;
    this.call = sentAt;
  }

  /**
   * Computes the interval [`call`, `ret`] from the recorded timestamps. Called once the history's `meta` line is known.
   */
  settle(skewNs: number, lateNs: number): void {
    const half = Math.ceil(skewNs / 2);
    this.call = this.sentAt - half;
    this.ret = (this.outcome === 'unknown' ? this.sentAt + Math.ceil(lateNs) : this.answeredAt) + half;
  }

  /**
   * True if the operation was definitely executed. This includes a conditional operation whose condition did not hold.
   */
  get certain(): boolean {
    return this.outcome === 'ok';
  }
}

/**
 * Returns the time from the first request to the last response, in nanoseconds. For an operation without a response,
 * its request time is used.
 */
export function spanOf(operations: readonly Operation[]): number {
  let first = Number.POSITIVE_INFINITY;
  let last = Number.NEGATIVE_INFINITY;
  for (const { sentAt, answeredAt } of operations) {
    first = Math.min(first, sentAt);
    last = Math.max(last, answeredAt === Number.POSITIVE_INFINITY ? sentAt : answeredAt);
  }
  return last - first;
}
