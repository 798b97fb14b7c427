/**
 * Defines every error that keyval reports. Each error code has a number in the wire protocol, a retryable flag, an
 * outcome and a process exit code. Callers should match on `code`: codes are stable, but messages may change.
 */

/** The effect of a failed request: `not-done` if it certainly had no effect, `unknown` if it may have taken effect. */
export type Outcome = 'not-done' | 'unknown';

/** The fixed properties of an error code. */
export interface CodeInfo {
  /** The number that identifies the code in the wire protocol. It never changes. */
  readonly wire: number;
  /** True if the same call may succeed when it is retried later. */
  readonly retryable: boolean;
  /** Whether a request that fails with this code may have taken effect. */
  readonly outcome: Outcome;
  /** The exit code of the `keyval` and `keyval-node` commands when they fail with this error. */
  readonly exitCode: number;
  /** A description of the error and its remedy, as shown in the manual's table of errors. */
  readonly meaning: string;
}

/** The exit codes of the `keyval` and `keyval-node` commands. */
export const ExitCode = {
  /** The command succeeded. */
  ok: 0,
  /** The command failed with an error that has no more specific exit code. */
  error: 1,
  /** An option or argument is invalid. */
  usage: 2,
  /** The key does not exist. */
  notFound: 3,
  /** The key does not have the expected revision, or its value cannot be incremented. */
  conflict: 4,
  /** Too few replicas are available, or the outcome of a write is unknown. */
  noQuorum: 5,
  /** A lock is busy, lost, not held or part of a deadlock, or a fenced write was rejected. */
  lock: 6,
  /** An internal error ended the process. This is EX_SOFTWARE from sysexits.h. */
  software: 70,
} as const;

const { error, usage: invalid, notFound, conflict, noQuorum, lock, software } = ExitCode;

function row(wire: number, retryable: boolean, outcome: Outcome, exitCode: number, meaning: string): CodeInfo {
  return { wire, retryable, outcome, exitCode, meaning };
}

/** The stable identifier of an error. {@link codes} describes each code. */
export type Code =
  | 'KV_USAGE'
  | 'KV_BAD_FRAME'
  | 'KV_UNKNOWN_OPCODE'
  | 'KV_BAD_REQUEST'
  | 'KV_BAD_KEY'
  | 'KV_TOO_LARGE'
  | 'KV_VERSION'
  | 'KV_WRONG_CLUSTER'
  | 'KV_UNAUTHORIZED'
  | 'KV_CONFIG_MISMATCH'
  | 'KV_RESTARTED'
  | 'KV_UNREACHABLE'
  | 'KV_NO_QUORUM'
  | 'KV_AMBIGUOUS'
  | 'KV_DEADLINE'
  | 'KV_ABORTED'
  | 'KV_OVERLOADED'
  | 'KV_OUT_OF_MEMORY'
  | 'KV_NOT_FOUND'
  | 'KV_CONFLICT'
  | 'KV_NOT_INTEGER'
  | 'KV_LOCK_BUSY'
  | 'KV_LOCK_LOST'
  | 'KV_NOT_HELD'
  | 'KV_NO_SESSION'
  | 'KV_MOVED'
  | 'KV_STOPPING'
  | 'KV_CLOSED'
  | 'KV_ADDRESS_IN_USE'
  | 'KV_INTERNAL'
  | 'KV_STATE'
  | 'KV_FENCED'
  | 'KV_FENCE_PARTITION'
  | 'KV_DEADLOCK'
  | 'KV_STORE'
  | 'KV_FORBIDDEN'
  | 'KV_TLS'
  | 'KV_CROSS_PARTITION'
  | 'KV_LAGGING'
  | 'KV_CALLBACK'
  | 'KV_NOT_RECORDED'
  | 'KV_NO_RESULT';

/** Multiplies `Error.stackTraceLimit` for keyval's errors, because its own frames can use up the default. */
const STACK_FACTOR = 3;

/** The properties and the description of every error code. */
export const codes: Readonly<Record<Code, CodeInfo>> = {
  KV_USAGE: row(1, false, 'not-done', invalid, 'An option or argument is invalid; the message names it.'),
  KV_BAD_FRAME: row(
    2,
    false,
    'unknown',
    error,
    'The received bytes are not valid keyval frames; the connection is closed.',
  ),
  KV_UNKNOWN_OPCODE: row(
    3,
    false,
    'not-done',
    error,
    'The node does not support this request because it is older than the client.',
  ),
  KV_BAD_REQUEST: row(4, false, 'not-done', error, 'The request is malformed or exceeds a limit of the node.'),
  KV_BAD_KEY: row(5, false, 'not-done', invalid, 'The key is invalid; a key must have 1 to 65,535 bytes.'),
  KV_TOO_LARGE: row(
    6,
    false,
    'not-done',
    invalid,
    'The value or request is too large; a value may have at most 64 MiB, 1 MiB in a transaction, or 64 KiB if ephemeral.',
  ),
  KV_VERSION: row(
    7,
    false,
    'not-done',
    error,
    'The two sides have no protocol version in common; upgrade the older one.',
  ),
  KV_WRONG_CLUSTER: row(
    8,
    false,
    'not-done',
    error,
    'The node belongs to a different cluster; check --cluster. If the endpoints lead to separate clusters, list those of only one.',
  ),
  KV_UNAUTHORIZED: row(
    9,
    false,
    'not-done',
    error,
    'The secret, or the user and password, are missing or wrong; check --secret-file or --user.',
  ),
  KV_CONFIG_MISMATCH: row(
    10,
    false,
    'not-done',
    error,
    'Nodes were started with different --peers, --partitions or --replicas.',
  ),
  KV_RESTARTED: row(
    11,
    false,
    'not-done',
    noQuorum,
    'A node lost its in-memory data in a restart while other nodes still hold its previous state.',
  ),
  KV_UNREACHABLE: row(12, true, 'not-done', error, 'No node is reachable at the given addresses.'),
  KV_NO_QUORUM: row(
    13,
    true,
    'not-done',
    noQuorum,
    'Too few replicas of the partition are in sync; nothing was written.',
  ),
  KV_AMBIGUOUS: row(
    14,
    false,
    'unknown',
    noQuorum,
    'The request may or may not have taken effect; read before trying again.',
  ),
  KV_DEADLINE: row(15, true, 'not-done', error, 'The deadline passed before the request was started.'),
  KV_ABORTED: row(16, false, 'not-done', error, 'The AbortSignal fired before the request was sent, or during a wait.'),
  KV_OVERLOADED: row(17, true, 'not-done', error, 'A bounded queue is full; try again later.'),
  KV_OUT_OF_MEMORY: row(
    18,
    true,
    'not-done',
    error,
    'A replica has reached --max-memory, or a prefix its quota; delete keys or raise the limit.',
  ),
  KV_NOT_FOUND: row(19, false, 'not-done', notFound, 'The key does not exist.'),
  KV_CONFLICT: row(
    20,
    false,
    'not-done',
    conflict,
    "A condition failed: a revision, a check or a counter's range; or a write would turn an ephemeral key into a persistent one or the reverse.",
  ),
  KV_NOT_INTEGER: row(
    21,
    false,
    'not-done',
    conflict,
    'The value is not a 64-bit decimal integer, or the result would overflow.',
  ),
  KV_LOCK_BUSY: row(22, true, 'not-done', lock, 'Another holder had the lock for the entire wait.'),
  KV_LOCK_LOST: row(
    23,
    false,
    'unknown',
    lock,
    'The lock was lost, for example because its lease expired; another client may hold it now.',
  ),
  KV_NOT_HELD: row(24, false, 'not-done', lock, 'This session does not hold the lock with this token.'),
  KV_NO_SESSION: row(
    25,
    true,
    'not-done',
    error,
    'The session is not attached to the partition; the client attaches it and retries.',
  ),
  KV_MOVED: row(26, true, 'not-done', error, 'Another node is the primary of the partition; the client retries there.'),
  KV_STOPPING: row(27, true, 'not-done', error, 'The node is stopping.'),
  KV_CLOSED: row(28, false, 'not-done', error, 'The client was closed.'),
  KV_ADDRESS_IN_USE: row(
    29,
    false,
    'not-done',
    error,
    'Another process listens on the address; stop it or choose another --port.',
  ),
  KV_INTERNAL: row(30, false, 'unknown', software, 'A bug in keyval; please report it with the log line.'),
  KV_STATE: row(31, false, 'not-done', error, 'The state directory is damaged, full or not writable.'),
  KV_FENCED: row(
    32,
    false,
    'not-done',
    lock,
    "The write's fence is no longer held or is read-only, or the key is ephemeral and the fence is not its lock; nothing was written.",
  ),
  KV_FENCE_PARTITION: row(
    33,
    false,
    'not-done',
    invalid,
    'The lock that guards the write is in a different partition than the key; use one tagged namespace.',
  ),
  KV_DEADLOCK: row(
    34,
    false,
    'not-done',
    lock,
    'The lock request is part of a deadlock; release the locks you hold and retry, or wrap unrelated calls in kv.flow(). The message lists the waits.',
  ),
  KV_STORE: row(
    35,
    false,
    'not-done',
    error,
    'A store or backup is damaged, has a newer format or belongs to another cluster, or a node stopped with unstored writes.',
  ),
  KV_FORBIDDEN: row(
    36,
    false,
    'not-done',
    error,
    'The user lacks a permission for this key or command; the message names it.',
  ),
  KV_TLS: row(
    37,
    false,
    'not-done',
    error,
    'Only one side uses TLS, or a certificate was rejected; the message has the details.',
  ),
  KV_CROSS_PARTITION: row(
    38,
    false,
    'not-done',
    invalid,
    'The keys of a transaction do not share a hash tag; use one tagged namespace.',
  ),
  KV_LAGGING: row(
    39,
    true,
    'not-done',
    error,
    'A watch cannot catch up, because its keys change faster than it reads them.',
  ),
  KV_CALLBACK: row(40, false, 'unknown', error, "A background callback failed; see the warning's cause."),
  KV_NOT_RECORDED: row(
    41,
    false,
    'unknown',
    error,
    'The work of idempotent ran, but may not be recorded as done; the next call with its ID may run it again.',
  ),
  KV_NO_RESULT: row(
    42,
    false,
    'unknown',
    error,
    'The work of idempotent is done and will not run again, but its result could not be stored.',
  ),
};

/** @internal A fact about a class of errors, on which keyval bases a decision. */
export type Trait =
  /** The client sends the request again until its deadline. */
  | 'retried'
  /** The cluster did not serve the call, or did not renew its lock, in time. */
  | 'unavailable'
  /** A failover, a network failure or the loss of a lock explains the error, so recipes outlast it. */
  | 'outage'
  /** The cause may pass, so an idempotent step is worth repeating. */
  | 'transient'
  /** Memory, a lock or a watch is in too much demand. A long-running recipe warns and tries again. */
  | 'contended'
  /** A retry does not help, but the call is valid, so a cache returns its value without storing it. */
  | 'unstorable'
  /** The request ended without a reply, so a node may have executed it. */
  | 'unanswered'
  /** The node did not execute the request, but another node may. */
  | 'declined'
  /** The error is the committed outcome of a write. It is definite even if an earlier attempt got no reply (R24). */
  | 'committed';

const classes = {
  unreachable: ['transient', 'outage', 'unavailable', 'retried', 'unanswered'],
  declined: ['transient', 'outage', 'unavailable', 'retried', 'declined'],
  unserved: ['transient', 'outage', 'unavailable', 'retried'],
  timeout: ['transient', 'outage', 'unavailable', 'unanswered'],
  interrupted: ['transient', 'outage', 'unavailable'],
  lagging: ['transient', 'outage', 'contended'],
  // An operator may have to free memory, so a full node is reported instead of being outlasted silently.
  full: ['transient', 'contended'],
  // A recipe recovers from these two with a new connection or lock. Repeating only the step does not help.
  garbled: ['outage', 'unanswered'],
  fenced: ['outage', 'committed'],
  cancelled: ['unanswered'],
  decided: ['committed'],
  busy: ['committed', 'contended'],
  unstorable: ['unstorable'],
  permanent: [],
} as const;

/** The class of every code. Code that handles a kind of failure calls `hasTrait` instead of listing codes. */
const classOf: Readonly<Record<Code, readonly Trait[]>> = {
  KV_USAGE: classes.permanent,
  KV_BAD_FRAME: classes.garbled,
  KV_UNKNOWN_OPCODE: classes.permanent,
  KV_BAD_REQUEST: classes.permanent,
  KV_BAD_KEY: classes.permanent,
  KV_TOO_LARGE: classes.unstorable,
  KV_VERSION: classes.permanent,
  KV_WRONG_CLUSTER: classes.permanent,
  KV_UNAUTHORIZED: classes.permanent,
  KV_CONFIG_MISMATCH: classes.permanent,
  KV_RESTARTED: classes.unstorable,
  KV_UNREACHABLE: classes.unreachable,
  KV_NO_QUORUM: classes.unserved,
  KV_AMBIGUOUS: classes.interrupted,
  KV_DEADLINE: classes.timeout,
  KV_ABORTED: classes.cancelled,
  KV_OVERLOADED: classes.unserved,
  KV_OUT_OF_MEMORY: classes.full,
  KV_NOT_FOUND: classes.permanent,
  KV_CONFLICT: classes.decided,
  KV_NOT_INTEGER: classes.decided,
  KV_LOCK_BUSY: classes.busy,
  KV_LOCK_LOST: classes.interrupted,
  KV_NOT_HELD: classes.decided,
  KV_NO_SESSION: classes.interrupted,
  KV_MOVED: classes.declined,
  KV_STOPPING: classes.declined,
  KV_CLOSED: classes.cancelled,
  KV_ADDRESS_IN_USE: classes.permanent,
  KV_INTERNAL: classes.permanent,
  KV_STATE: classes.permanent,
  KV_FENCED: classes.fenced,
  KV_FENCE_PARTITION: classes.permanent,
  KV_DEADLOCK: classes.decided,
  KV_STORE: classes.permanent,
  KV_FORBIDDEN: classes.permanent,
  KV_TLS: classes.permanent,
  KV_CROSS_PARTITION: classes.permanent,
  KV_LAGGING: classes.lagging,
  KV_CALLBACK: classes.permanent,
  KV_NOT_RECORDED: classes.permanent,
  KV_NO_RESULT: classes.permanent,
};

/** @internal Returns true if the class of `code` has `trait`. A code from outside this release of keyval has none. */
export function hasTrait(code: Code, trait: Trait): boolean {
  return classOf[code]?.includes(trait) === true;
}

const byWire: (Code | undefined)[] = [];
for (const [code, info] of Object.entries(codes)) byWire[info.wire] = code as Code;

/**
 * Returns the error code for a number in the wire protocol. An unknown number, which a newer peer may send, maps to
 * `KV_INTERNAL`.
 */
export function codeOfWire(wire: number): Code {
  return byWire[wire] ?? 'KV_INTERNAL';
}

/**
 * One lock wait in a deadlock cycle. Each wait is blocked by the next step of the cycle, and the last wait by the
 * first.
 */
export interface DeadlockStep {
  /** The ID of the waiting session, as 32 hexadecimal digits. */
  readonly session: string;
  /** The name of the waiting client, by default its host name and process ID. */
  readonly name: string;
  /** The number of the waiting flow within its client. See `Client.flow`. */
  readonly flow: number;
  /** The key of the requested lock. A long key is truncated, and bytes that are not valid UTF-8 appear as U+FFFD. */
  readonly key: string;
  /** The requested lock mode. */
  readonly mode: string;
  /** How long the request had been waiting, in milliseconds. */
  readonly waitsMs: number;
  /**
   * True if the next step of the cycle blocks this wait through the queue order instead of holding a conflicting lock:
   * it is queued ahead of this wait, or it blocks a request that is.
   */
  readonly isBehind: boolean;
}

/** Optional details for the constructor of {@link KeyvalError}. */
export interface KeyvalErrorOptions {
  /** The underlying error. */
  readonly cause?: unknown;
  /** For KV_CONFLICT, the current revision of the key, or 0n if the key does not exist. */
  readonly revision?: bigint;
  /** For a failed `atomic` call, the index of the operation that caused the error. */
  readonly index?: number | undefined;
  /**
   * Overrides the code's default outcome. For example, a retried request has the outcome `unknown` if any attempt had.
   */
  readonly outcome?: Outcome;
  /** For KV_DEADLOCK, the lock waits that form the cycle. */
  readonly cycle?: readonly DeadlockStep[] | undefined;
}

/**
 * The class of all errors that keyval throws. Match on `code`, because messages may change.
 * @example
 * ```ts
 * try {
 *   await kv.put('user:1', 'Ada', { ifAbsent: true });
 * } catch (error) {
 *   if (!(error instanceof KeyvalError) || error.code !== 'KV_CONFLICT') throw error;
 *   console.log('the key already exists with revision', error.revision);
 * }
 * ```
 */
export class KeyvalError extends Error {
  override readonly name = 'KeyvalError';
  /** The stable identifier of the error. */
  readonly code: Code;
  /** True if the same call may succeed when it is retried later. */
  readonly retryable: boolean;
  /**
   * `not-done` if the request certainly had no effect. `unknown` if it may have taken effect: read before you retry.
   */
  readonly outcome: Outcome;
  /** The exit code that the `keyval` command uses for this error. */
  readonly exitCode: number;
  /** For KV_CONFLICT, the current revision of the key, or 0n if the key does not exist. */
  readonly revision: bigint | undefined;
  /** For a failed `atomic` call, the index of the operation that caused the error. */
  declare readonly index?: number;
  /**
   * For an error about one key or its lock, the full key. It is a string, unless the key is not valid UTF-8. The
   * property is not enumerable, so `toJSON` and loggers omit it.
   */
  declare readonly key?: string | Uint8Array;
  /**
   * For KV_DEADLOCK, up to 16 lock waits of the cycle, starting with the wait that failed. Undefined if the deadlock
   * involves only one lock.
   */
  readonly cycle: readonly DeadlockStep[] | undefined;

  /** @internal Accepts the errors of other copies of keyval too, because several bundles can share one client. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    // biome-ignore lint/complexity/noThisInStatic: subclasses inherit this method and must match only their own errors.
    const { prototype } = this;
    if (Object.prototype.isPrototypeOf.call(prototype, value as object)) return true;
    return (
      prototype === KeyvalError.prototype && value instanceof Error && value.name === 'KeyvalError' && 'toJSON' in value
    );
  }

  /** Creates an error. `retryable`, `exitCode` and the default `outcome` are derived from `code`. */
  constructor(code: Code, message: string, options: KeyvalErrorOptions = {}) {
    const cause = options.cause === undefined ? undefined : { cause: options.cause };
    const { stackTraceLimit } = Error;
    Reflect.set(Error, 'stackTraceLimit', STACK_FACTOR * stackTraceLimit);
    super(message, cause);
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
    const info = codes[code];
    this.code = code;
    this.retryable = info.retryable;
    this.outcome = options.outcome ?? info.outcome;
    this.exitCode = info.exitCode;
    this.revision = options.revision;
    this.cycle = options.cycle;
    if (options.index !== undefined) this.index = options.index;
  }

  /**
   * Returns the fields of the error for `JSON.stringify`, including the message. The revision is converted to a string
   * because JSON cannot represent a bigint.
   * @example
   * ```ts
   * console.log(JSON.stringify(new KeyvalError('KV_USAGE', 'the key is missing')));
   * ```
   */
  toJSON(): Record<string, unknown> {
    const { name, code, message, outcome, retryable, exitCode, revision, cycle, index } = this;
    const text = revision === undefined ? undefined : `${revision}`;
    return {
      name,
      code,
      message,
      outcome,
      retryable,
      exitCode,
      revision: text,
      cycle,
      ...(index !== undefined && { index }),
    };
  }
}

/** @internal The specific cause of an error, for the places in keyval that need to know more than its code. */
export type ErrorReason =
  /** The partition grants no locks for another `forMs`, because it has restarted or lost data (R9). */
  | { readonly kind: 'too-early'; readonly forMs: number }
  /** The session's lease is outside the cluster's limits, and `limitMs` is the longest that it allows. */
  | { readonly kind: 'lease-limit'; readonly limitMs: number }
  /** With `--store-mode through`, the request would have to wait for a stalled store (S12). */
  | { readonly kind: 'store-stall' }
  /** The partition rejects writes because its nodes have restarted, so retrying does not help. */
  | { readonly kind: 'restarted' }
  /** A replica has reached `--max-memory` or filled its arena. `problem` is the message without its advice. */
  | { readonly kind: 'full-replica'; readonly problem: string }
  /** A write does not fit into its quota, which has at most `quotaBytesMax`. The message has rounded that size. */
  | { readonly kind: 'quota'; readonly quotaBytesMax: number }
  /** The write was applied in memory, but the store's database has rejected its row (S13). */
  | { readonly kind: 'rejected-row' }
  /** An imported line has a JSON field that is not part of a row. */
  | { readonly kind: 'unknown-field'; readonly name: string }
  /** The `value` of an imported line is not a JSON string. */
  | { readonly kind: 'value-not-string' }
  /** One operation of a transaction has failed. `problem` is the message without the operation's index. */
  | { readonly kind: 'operation'; readonly problem: string }
  /** The endpoint is an HTTP server, or accepted a connection but did not complete the WebSocket handshake. */
  | { readonly kind: 'http-server' }
  /** The node at `original` has this node's identity (H37). It is not serving while it starts or stops. */
  | { readonly kind: 'same-identity'; readonly original: string; readonly isServing: boolean }
  /** The process at `successor` has taken over this process's node ID or address (H37). */
  | { readonly kind: 'replaced'; readonly successor: string }
  /** The state directory is marked as a clone (H37). */
  | { readonly kind: 'clone' }
  /** An operator has removed this node from the cluster (H12). */
  | { readonly kind: 'removed' };

/** Reasons are stored beside their errors, so that they do not appear when an application logs or compares an error. */
const reasons = new WeakMap<object, ErrorReason>();

/** @internal Attaches `reason` to `error`, unless it is undefined, and returns the error. */
export function withReason<E extends Error>(error: E, reason: ErrorReason | undefined): E {
  if (reason !== undefined) reasons.set(error, reason);
  return error;
}

/** @internal Returns the reason of any thrown value, or undefined if it has none. */
export function reasonOf(error: unknown): ErrorReason | undefined {
  return reasons.get(error as object);
}

/** @internal Returns true if a thrown value has a reason of this kind. */
export function hasReason(error: unknown, kind: ErrorReason['kind']): boolean {
  return reasonOf(error)?.kind === kind;
}

/** Creates the KV_USAGE error for an invalid argument, option or input. */
export function usage(message: string): KeyvalError {
  return new KeyvalError('KV_USAGE', message);
}

/** @internal Returns the result of `create`, during which `Error.stackTraceLimit` is multiplied by `factor`. */
export function withStackLimit<T>(factor: number, create: () => T): T {
  const { stackTraceLimit } = Error;
  // An assignment would throw under --frozen-intrinsics.
  Reflect.set(Error, 'stackTraceLimit', factor && factor * stackTraceLimit);
  try {
    return create();
  } finally {
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
  }
}

/** @internal Gives `target` the stack of the caller of `callee`, with the functions that await it. */
export function captureStack<T extends object>(target: T, callee: (...args: never[]) => unknown = captureStack): T {
  withStackLimit(STACK_FACTOR, () => Error.captureStackTrace(target, callee));
  return target;
}

/**
 * @internal Returns a copy of a KeyvalError with the current stack, because many calls can fail with one error. Other
 * values are returned unchanged. V8 finds the awaiting functions only through promises that have a single handler, so
 * rethrow with this function after you await a shared promise.
 */
export function withCaller<E>(error: E): E {
  if (!(error instanceof KeyvalError)) return error;
  const copy = withStackLimit(0, () => new KeyvalError(error.code, error.message, { cause: error.cause }));
  Object.setPrototypeOf(copy, Object.getPrototypeOf(error));
  return withReason(captureStack(withKey(Object.assign(copy, error), error.key), withCaller), reasonOf(error));
}

/** @internal Sets the `key` of a KeyvalError that has none, unless `key` is empty or not a key. Returns `error`. */
export function withKey<E>(error: E, key: unknown): E {
  if (!(error instanceof KeyvalError) || error.key !== undefined) return error;
  if (!(typeof key === 'string' || key instanceof Uint8Array) || key.length === 0) return error;
  // The bytes are copied, because the caller may reuse its buffer.
  const bytes = typeof key === 'string' ? null : Buffer.from(key);
  const text = String(bytes ?? key);
  const value = bytes === null || bytes.equals(Buffer.from(text)) ? text : bytes;
  return Object.defineProperty(error, 'key', { value, writable: true, configurable: true });
}

/**
 * @internal Rejects the promise of `resolve` two microtasks later, with an error that names the functions that
 * await it.
 */
export function rejectWithCaller(resolve: (result: never) => void, error: unknown): void {
  const then = (link: () => void, reject: (error: unknown) => void): unknown =>
    Promise.resolve()
      .then(() => reject(error instanceof DOMException ? captureStack(error) : withCaller(error)))
      .then(link); // This call has no effect, but V8 follows it to the pending promise.
  resolve({ then } as never);
}
