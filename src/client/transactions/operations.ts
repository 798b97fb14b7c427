/** Validates and encodes the operations of a transaction, and explains why one of them failed. */

import { readBigU64, readU32, writeU16, writeU48 } from '../../base/bytes.ts';
import { INT64_MAX, INT64_MIN } from '../../base/int64.ts';
import { anything, bigint, describeValue, flag, number, OptionTable } from '../../base/option-table.ts';
import { type Code, KeyvalError, type KeyvalErrorOptions, reasonOf, usage, withKey, withReason } from '../../errors.ts';
import * as wire from '../../protocol/atomic-codec.ts';
import { ATOMIC_LIMITS, AtomicFailure, AtomicKind } from '../../protocol/atomic-codec.ts';
import { DONE_EPOCH } from '../../protocol/client-codec.ts';
import { PATCHED_BYTES_MAX } from '../../protocol/patch-codec.ts';
import { type Codec, encodeTtl, encodeValue } from '../input/codecs.ts';
import { type Key, requireChannel, scratchKey } from '../input/key-buffer.ts';
import { formatKey } from '../input/key-in-errors.ts';
import { validateOptions } from '../input/request-options.ts';

/** Forbids the fields that name the other kinds of operation. */
type Only<Kind> = {
  readonly [Other in Exclude<'check' | 'get' | 'put' | 'delete' | 'expire' | 'incr' | 'publish', Kind>]?: never;
};

/** Requires a revision of the key `check`. */
interface RevisionCheck extends Only<'check'> {
  readonly check: Key;
  /** The revision that the key must have, where 0n means that the key must not exist. */
  readonly revision: bigint;
  readonly value?: never;
  readonly exists?: never;
}

/** Requires a value of the key `check`. */
interface ValueCheck<V> extends Only<'check'> {
  readonly check: Key;
  /** The value that the key must have. Its encoded bytes are compared, or with a schema the result of a read. */
  readonly value: V;
  readonly revision?: never;
  readonly exists?: never;
}

/** Requires that the key `check` exists, or that it does not. */
interface ExistenceCheck extends Only<'check'> {
  readonly check: Key;
  /** Whether the key must exist or must not exist. */
  readonly exists: boolean;
  readonly revision?: never;
  readonly value?: never;
}

type Check<V> = RevisionCheck | ValueCheck<V> | ExistenceCheck;

/** The fields that an operation of type `T` may have at run time. */
type Fields<T, Kind extends keyof T> = Omit<T, keyof Only<Kind>>;

/** Reads the key `get` as it is before the transaction's writes. */
interface Get extends Only<'get'> {
  readonly get: Key;
}

/** Sets the key `put` to `value`. */
interface Put<V> extends Only<'put'> {
  readonly put: Key;
  readonly value: V;
  /** The key's time to live, in milliseconds. By default, the key does not expire. */
  readonly ttlMs?: number;
  /** Whether the key retains its current TTL, if it has one. It excludes `ttlMs`. The default is false. */
  readonly keepTtl?: boolean;
  /**
   * Whether the key is deleted when its lock is released or lost. The transaction's `fence` must be the exclusive lock
   * on this key. The default is false.
   */
  readonly ephemeral?: boolean;
}

/** Deletes the key `delete`, if it exists. */
interface Delete extends Only<'delete'> {
  readonly delete: Key;
}

/** Sets or removes the TTL of the key `expire`, if it exists. The key retains its value and its revision. */
interface Expire extends Only<'expire'> {
  readonly expire: Key;
  /** The new time to live in milliseconds, counted from the commit, or Infinity to remove the TTL. */
  readonly ttlMs: number;
}

/** Adds to the key `incr`, which holds a signed 64-bit integer as decimal text. A missing key counts as 0. */
interface Increment extends Only<'incr'> {
  readonly incr: Key;
  /** The integer to add, which may be negative. The default is 1. */
  readonly by?: bigint | number;
  /** The transaction fails with KV_CONFLICT if the sum is less than this. */
  readonly min?: bigint | number;
  /** The transaction fails with KV_CONFLICT if the sum is greater than this. */
  readonly max?: bigint | number;
  /** The TTL in milliseconds if this operation creates the key. By default, the key does not expire. */
  readonly ttlMs?: number;
}

/** Sends the message `value` to the subscribers of the channel `publish`, if the transaction commits. */
interface Publish<V> extends Only<'publish'> {
  readonly publish: Key;
  readonly value: V;
}

/**
 * One operation of an `atomic` call: a check, get, put, delete, expire, incr or publish.
 * @typeParam V - The type of the values that are written.
 * @typeParam Output - The type of the values that are checked. It differs only if a schema transforms them.
 */
export type AtomicOperation<V, Output = V> =
  RevisionCheck | ValueCheck<Output> | ExistenceCheck | Get | Put<V> | Delete | Expire | Increment | Publish<V>;

/** The result of an `atomic` call. */
export interface AtomicResult<V> {
  /**
   * The new revision of every key whose value was written. Without writes, it is the revision of the state that was
   * read.
   */
  readonly revision: bigint;
  /** The new value of the key of the first `incr`, or null if there is no `incr`. */
  readonly sum: bigint | null;
  /** The results of the `get` operations, in their order, with null for each key that does not exist. */
  readonly values: (V | null)[];
}

/** An encoded operation. `key` has one Latin-1 character per byte, so it can also be the key of a `Map`. */
export interface Step {
  readonly kind: number;
  readonly key: string;
  readonly ttlMs: number;
  /** The argument, without the TTL. */
  readonly argument: Uint8Array;
}

const NO_BYTES: Uint8Array = new Uint8Array(0);
const LIMITED_VALUES: Readonly<Record<number, string>> = {
  [AtomicKind.putEphemeral]: 'an ephemeral value',
  [AtomicKind.publish]: 'a message',
};
const scratchView = Buffer.from(scratchKey.bytes.buffer);

const tables = {
  check: new OptionTable<Fields<Check<unknown>, 'check'>>('atomic, check', {
    check: anything,
    revision: bigint,
    value: anything,
    exists: flag,
  }),
  get: new OptionTable<Fields<Get, 'get'>>('atomic, get', { get: anything }),
  put: new OptionTable<Fields<Put<unknown>, 'put'>>('atomic, put', {
    put: anything,
    value: anything,
    ttlMs: number,
    keepTtl: flag,
    ephemeral: flag,
  }),
  delete: new OptionTable<Fields<Delete, 'delete'>>('atomic, delete', { delete: anything }),
  expire: new OptionTable<Fields<Expire, 'expire'>>('atomic, expire', { expire: anything, ttlMs: anything }),
  incr: new OptionTable<Fields<Increment, 'incr'>>('atomic, incr', {
    incr: anything,
    by: anything,
    min: anything,
    max: anything,
    ttlMs: number,
  }),
  publish: new OptionTable<Fields<Publish<unknown>, 'publish'>>('atomic, publish', {
    publish: anything,
    value: anything,
  }),
};

/**
 * Returns a key's bytes as a Latin-1 string.
 * @throws KeyvalError KV_BAD_KEY or KV_USAGE if the key is invalid.
 */
export function stepKey(key: Key): string {
  scratchKey.set(key);
  return typeof key === 'string' && key.length === scratchKey.length
    ? key
    : scratchView.toString('latin1', 0, scratchKey.length);
}

export function keyBytesOf({ key }: Pick<Step, 'key'>): Uint8Array {
  return Buffer.from(key, 'latin1');
}

export function nameOf(step: Pick<Step, 'key'>): string {
  return formatKey(keyBytesOf(step));
}

export function isWrite({ kind }: Step): boolean {
  return wire.isWriteKind(kind);
}

/** Creates a get, a delete or a check that the key exists. */
export function plainStep(kind: number, key: string): Step {
  return { kind, key, ttlMs: 0, argument: NO_BYTES };
}

export function revisionCheck(key: string, revision: bigint): Step {
  return { kind: AtomicKind.checkRevision, key, ttlMs: 0, argument: encodeIntegers(revision) };
}

/** Creates a check of both the revision and the deadline of a key, because a change of its TTL retains the revision. */
export function entryCheck(
  key: string,
  revision: bigint,
  deadlineMs: number,
  kind: number = AtomicKind.checkEntry,
): Step {
  const argument = Buffer.allocUnsafe(8 + wire.TTL_BYTES);
  writeU48(argument, argument.writeBigUInt64BE(revision), deadlineMs);
  return { kind, key, ttlMs: 0, argument };
}

/** @throws KeyvalError KV_TOO_LARGE if the value exceeds the limit for transactions, or KV_USAGE if it is invalid. */
export function valueStep<V>(kind: number, key: Key, value: V, ttlMs: number | undefined, codec: Codec<V>): Step {
  if (kind === AtomicKind.publish) requireChannel(key);
  const step = { kind, key: stepKey(key), ttlMs: encodeTtl(ttlMs), argument: encodeValue(codec, value, key) };
  const bytesMax = kind === AtomicKind.putEphemeral ? wire.ATOMIC_VALUE_BYTES_MAX : ATOMIC_LIMITS.valueBytes;
  if (step.argument.length <= bytesMax) return step;
  const subject = LIMITED_VALUES[kind] ?? 'a value in a transaction';
  const text = `the value of ${nameOf(step)} has ${step.argument.length} bytes; ${subject} may have at most ${bytesMax}`;
  throw new KeyvalError('KV_TOO_LARGE', text);
}

/**
 * Returns the kind of a put with these options.
 * @throws KeyvalError KV_USAGE if they both set and retain the TTL.
 */
export function putKindOf({ ttlMs, keepTtl }: Pick<Put<unknown>, 'ttlMs' | 'keepTtl'>): number {
  if (keepTtl && ttlMs !== undefined) throw usage('a put cannot both set and retain a TTL; omit ttlMs or keepTtl');
  return keepTtl ? AtomicKind.putKeepingTtl : AtomicKind.put;
}

/** @throws KeyvalError KV_USAGE if the TTL is missing or invalid. */
export function expireStep(key: Key, ttlMs: number): Step {
  if (typeof ttlMs !== 'number')
    throw usage(`expire requires ttlMs as a number, or Infinity to remove the TTL, got ${describeValue(ttlMs)}`);
  return { kind: AtomicKind.expire, key: stepKey(key), ttlMs: encodeTtl(ttlMs), argument: NO_BYTES };
}

/**
 * Validates and encodes the operations of an `atomic` call.
 * @throws KeyvalError KV_USAGE, KV_BAD_KEY or KV_TOO_LARGE, with the index of the operation if only one is at fault.
 */
export function stepsOf<V>(operations: readonly AtomicOperation<V>[], codec: Codec<V>): Step[] {
  if (!Array.isArray(operations) || operations.length === 0) {
    const given = Array.isArray(operations) ? 'an empty list' : describeValue(operations);
    throw usage(`atomic requires a list of at least one operation, got ${given}`);
  }
  if (operations.length > 2 * ATOMIC_LIMITS.operations)
    throw tooManyError(`${operations.length} operations`, ATOMIC_LIMITS);
  const written = new Set<string>();
  const steps: Step[] = [];
  try {
    for (const operation of operations) {
      const step = stepOf(operation, codec);
      if (isWrite(step) && step.kind !== AtomicKind.publish && written.size === written.add(step.key).size)
        throw usage(`the key ${nameOf(step)} is written twice; combine the two operations`);
      steps.push(step);
    }
  } catch (error) {
    throw withIndex(error, steps.length);
  }
  return steps;
}

function stepOf<V>(operation: AtomicOperation<V>, codec: Codec<V>): Step {
  if (typeof operation === 'object' && operation !== null) {
    if ('check' in operation) return checkStep(operation as Check<V>, codec);
    if ('put' in operation) return putStep(operation as Put<V>, codec);
    if ('incr' in operation) return incrementStep(operation as Increment);
    if ('publish' in operation) return publishStep(operation as Publish<V>, codec);
    if ('get' in operation) {
      validateOptions(tables.get, operation as Get);
      return plainStep(AtomicKind.get, stepKey(operation.get as Key));
    }
    if ('expire' in operation) {
      validateOptions(tables.expire, operation as Expire);
      return expireStep(operation.expire as Key, (operation as Expire).ttlMs);
    }
    if ('delete' in operation) {
      validateOptions(tables.delete, operation);
      return plainStep(AtomicKind.remove, stepKey(operation.delete));
    }
  }
  const fields = describeValue(operation) === 'an object' ? Object.keys(operation).slice(0, 8).map(describeValue) : [];
  const given = fields.length > 0 ? `the fields ${fields.join(', ')}` : describeValue(operation);
  const text = `an operation must be an object with one of check, get, put, delete, expire, incr and publish, got ${given}`;
  throw usage(text);
}

function checkStep<V>(operation: Check<V>, codec: Codec<V>): Step {
  validateOptions(tables.check, operation);
  const { check, revision, value, exists } = operation;
  if ([revision, value, exists].filter((condition) => condition !== undefined).length !== 1)
    throw usage('a check requires exactly one of revision, value and exists');
  if (value !== undefined) return valueStep(AtomicKind.checkValue, check, value, undefined, codec);
  if (exists === true) return plainStep(AtomicKind.checkExists, stepKey(check));
  if (revision !== undefined && BigInt.asUintN(64, revision) !== revision)
    throw usage(`revision must be an unsigned 64-bit bigint, got ${describeValue(revision)}`);
  return revisionCheck(stepKey(check), revision ?? 0n);
}

function putStep<V>(operation: Put<V>, codec: Codec<V>): Step {
  validateOptions(tables.put, operation);
  const { put, value, ttlMs, keepTtl, ephemeral } = operation;
  const step = valueStep(ephemeral ? AtomicKind.putEphemeral : putKindOf(operation), put, value, ttlMs, codec);
  if (ephemeral && (step.ttlMs !== 0 || keepTtl)) {
    const option = keepTtl ? 'keepTtl' : 'ttlMs';
    throw usage(`an ephemeral key cannot have a TTL, because it lasts as long as its lock; omit ${option}`);
  }
  return step;
}

function publishStep<V>(operation: Publish<V>, codec: Codec<V>): Step {
  validateOptions(tables.publish, operation);
  return valueStep(AtomicKind.publish, operation.publish, operation.value, undefined, codec);
}

function incrementStep(operation: Increment): Step {
  validateOptions(tables.incr, operation);
  const { incr, by = 1n, min = INT64_MIN, max = INT64_MAX, ttlMs } = operation;
  const [amount, lowest, highest] = [integerOf('by', by), integerOf('min', min), integerOf('max', max)];
  if (lowest > highest) throw usage(`min must not be greater than max, got ${min} and ${max}`);
  const argument = encodeIntegers(amount, lowest, highest);
  return { kind: AtomicKind.increment, key: stepKey(incr), ttlMs: encodeTtl(ttlMs), argument };
}

function integerOf(name: string, given: bigint | number): bigint {
  const isValid = typeof given === 'bigint' ? BigInt.asIntN(64, given) === given : Number.isSafeInteger(given);
  if (isValid) return BigInt(given);
  throw usage(`${name} must be a signed 64-bit integer, got ${describeValue(given)}`);
}

function encodeIntegers(...integers: bigint[]): Uint8Array {
  const bytes = Buffer.allocUnsafe(8 * integers.length);
  for (const [index, integer] of integers.entries()) bytes.writeBigUInt64BE(BigInt.asUintN(64, integer), 8 * index);
  return bytes;
}

function hasTtl({ kind }: Step): boolean {
  return (
    kind === AtomicKind.put || kind === AtomicKind.increment || kind === AtomicKind.expire || kind === AtomicKind.patch
  );
}

/**
 * Encodes the payload of ATOM or MGET.
 * @throws KeyvalError KV_TOO_LARGE if the steps exceed a limit of transactions.
 */
export function encodeSteps(steps: readonly Step[], limits: wire.AtomicLimits = ATOMIC_LIMITS): Uint8Array {
  let length = wire.ATOMIC_COUNT_BYTES;
  let writes = 0;
  for (const step of steps) {
    length += wire.OPERATION_HEAD_BYTES + step.key.length + (hasTtl(step) ? wire.TTL_BYTES : 0) + step.argument.length;
    if (isWrite(step)) writes += 1;
  }
  if (writes > limits.operations) throw tooManyError(`${writes} writes`, limits);
  if (steps.length - writes > limits.operations)
    throw tooManyError(`${steps.length - writes} reads and checks`, limits);
  if (length > limits.bytes) throw tooManyError(`${length} bytes`, limits);
  const bytes = Buffer.allocUnsafe(length);
  writeU16(bytes, 0, steps.length);
  let at = wire.ATOMIC_COUNT_BYTES;
  for (const step of steps) {
    const { kind, key, ttlMs, argument } = step;
    const ttlBytes = hasTtl(step) ? wire.TTL_BYTES : 0;
    at = wire.writeOperationHead(bytes, at, kind, key.length, ttlBytes + argument.length);
    at += bytes.write(key, at, 'latin1');
    if (ttlBytes > 0) writeU48(bytes, at, ttlMs);
    bytes.set(argument, at + ttlBytes);
    at += ttlBytes + argument.length;
  }
  const patchedBytes = writes === 0 ? 0 : wire.patchedBytesIn(bytes, 0, length);
  if (patchedBytes <= PATCHED_BYTES_MAX) return bytes;
  const text = `the transaction edits values of ${patchedBytes} bytes in total, but the limit is ${PATCHED_BYTES_MAX}; split it`;
  throw new KeyvalError('KV_TOO_LARGE', text);
}

export function tooManyError(given: string, { operations, bytes }: wire.AtomicLimits): KeyvalError {
  const limits = `${operations} reads and checks, ${operations} writes and ${bytes} bytes`;
  return new KeyvalError('KV_TOO_LARGE', `the transaction has ${given}, but the limits are ${limits}; split it`);
}

/** Returns the position of the failed step in a reply (DONE or MGOT) that reports a failure. */
export function failedIndex(reply: Uint8Array): number {
  return reply.length < wire.FAILED_BYTES ? Number.POSITIVE_INFINITY : readU32(reply, wire.FAILED_INDEX);
}

/** Creates the error for a reply that reports the failure of `step`. `index` is its position in the caller's list. */
export function failureError(reply: Uint8Array, step: Step | undefined, index: number | undefined): KeyvalError {
  if (step === undefined) return new KeyvalError('KV_BAD_FRAME', 'malformed transaction reply: it names no operation');
  const revision = readBigU64(reply, DONE_EPOCH);
  return stepError(explain(readU32(reply, wire.FAILED_REASON), step, revision), step, revision, index);
}

/** Creates the error for a value check that the client has evaluated, when the key had `revision`. */
export function otherValueError(key: Key, revision: bigint, index: number): KeyvalError {
  const step = plainStep(AtomicKind.checkValue, stepKey(key));
  return stepError(explainCheck(step.kind, revision), step, revision, index);
}

/** Creates the error for a key that was read again and now has `revision`. */
export function changedKeyError(key: string, revision: bigint): KeyvalError {
  const step = revisionCheck(key, revision);
  return stepError(explainCheck(step.kind, revision), step, revision, undefined);
}

function stepError([code, why]: [Code, string], step: Step, revision: bigint, index: number | undefined): KeyvalError {
  const problem = `the key ${nameOf(step)} ${why}; nothing was written`;
  return withKey(
    operationError(code, problem, code === 'KV_CONFLICT' ? { index, revision } : { index }),
    keyBytesOf(step),
  );
}

/** Creates an error whose message starts with the index of the failed operation, if `options` has one. */
function operationError(code: Code, problem: string, options: KeyvalErrorOptions): KeyvalError {
  if (options.index === undefined) return new KeyvalError(code, problem, options);
  const error = new KeyvalError(code, `operation ${options.index}: ${problem}`, options);
  return withReason(error, { kind: 'operation', problem });
}

function describeRange(argument: Uint8Array): string {
  const [amount, min, max] = [0, 8, 16].map((at) => BigInt.asIntN(64, readBigU64(argument, at)));
  const limits = [...(min === INT64_MIN ? [] : [`min ${min}`]), ...(max === INT64_MAX ? [] : [`max ${max}`])];
  return `would be outside its range (${limits.join(', ')}) after adding ${amount}`;
}

function explain(failure: number, { kind, argument }: Step, revision: bigint): [Code, string] {
  switch (failure) {
    case AtomicFailure.notInteger:
      return ['KV_NOT_INTEGER', 'does not hold a 64-bit decimal integer, or the sum would overflow'];
    case AtomicFailure.outOfRange:
      return ['KV_CONFLICT', describeRange(argument)];
    case AtomicFailure.notHolder:
      return [
        'KV_FENCED',
        'is or would become ephemeral, so the fence must be the exclusive lock on that key; its holder can use registration.update or lock.put',
      ];
    case AtomicFailure.isEphemeral:
      if (kind === AtomicKind.expire)
        return ['KV_CONFLICT', 'is ephemeral, so it lasts as long as its lock and has no TTL to change'];
      return [
        'KV_CONFLICT',
        'is ephemeral and cannot become persistent; pass ephemeral: true to lock.put or to a put in kv.atomic, or delete it first',
      ];
    case AtomicFailure.isPersistent:
      return ['KV_CONFLICT', 'is persistent and cannot become ephemeral; delete it first'];
    default:
      return explainCheck(kind, revision);
  }
}

function explainCheck(kind: number, revision: bigint): [Code, string] {
  if (revision === 0n) return ['KV_CONFLICT', 'failed its check because it does not exist'];
  if (kind === AtomicKind.checkEntry || kind === AtomicKind.checkEntryOrExpired)
    return ['KV_CONFLICT', 'failed its check because its value or its TTL has changed'];
  const found = kind === AtomicKind.checkValue ? 'another value' : `revision ${revision}`;
  return ['KV_CONFLICT', `failed its check because it has ${found}`];
}

/** Returns an error that names the operation at `index` as its cause. */
export function withIndex(error: unknown, index: number): unknown {
  if (!(error instanceof KeyvalError)) return error;
  return operationError(error.code, error.message, { index, cause: error.cause });
}

/** Returns an error without its reference to an operation, for a caller that did not pass a list of operations. */
export function withoutIndex(error: unknown): unknown {
  const reason = reasonOf(error);
  if (reason?.kind !== 'operation') return error;
  const { code, cause, revision, key } = error as KeyvalError;
  return withKey(new KeyvalError(code, reason.problem, { cause, ...(revision !== undefined && { revision }) }), key);
}

// Checks that the keys of a transaction share a hash tag (C5). Keys that merely hash to the same partition are rejected
// too, so that the mistake shows in the first test and not with some later pair of keys.

/** Returns the part of a key that determines its partition, as base/hash-slot.ts defines it. */
export function tagOf(key: string): string {
  const start = key.indexOf('{') + 1;
  const end = start === 0 ? -1 : key.indexOf('}', start);
  return end > start ? key.slice(start, end) : key;
}

/**
 * `partitions` is 0 if the cluster's size is not known yet. The node then checks the partition instead.
 * @throws KeyvalError KV_CROSS_PARTITION if two steps have different tags.
 */
export function requireSharedTag(steps: readonly Step[], partitions: number): void {
  if (partitions <= 1) return;
  const first = steps[0] as Step;
  const tag = tagOf(first.key);
  const other = steps.find(({ key }) => tagOf(key) !== tag);
  if (other === undefined) return;
  const shared = [first, other].find(({ key }) => tagOf(key) !== key)?.key ?? '{app}';
  let common = 0;
  while (common < first.key.length && first.key[common] === other.key[common]) common += 1;
  const example = [first, other].map(({ key }) => nameOf({ key: withTag(key, tagOf(shared), common) })).join(' and ');
  const text = `a transaction's keys must share a hash tag, but ${nameOf(first)} and ${nameOf(other)} do not; use a tagged namespace like kv.namespace('{app}/'), or keys such as ${example}`;
  throw new KeyvalError('KV_CROSS_PARTITION', text);
}

/**
 * Returns a name for `key` that has the tag. It retains the key's prefix, on which permissions may depend: the segments
 * within the first `common` characters, or else the first segment.
 */
function withTag(key: string, tag: string, common: number): string {
  const own = tagOf(key);
  if (own === tag && key !== tag) return key;
  const separator = /[/:]/.exec(key)?.[0] ?? '/';
  if (own !== key) {
    const start = key.indexOf('{');
    const rest = key.slice(start + own.length + 2);
    return `${key.slice(0, start)}{${tag}}${separator}${own}${/^[^/:]/.test(rest) ? separator : ''}${rest}`;
  }
  const prefix = /^[^{]*[/:]/.exec(key.slice(0, common))?.[0] ?? /^[^{/:]*[/:]/.exec(key)?.[0] ?? '';
  return `${prefix}{${tag}}${separator}${key.slice(prefix.length)}`;
}
