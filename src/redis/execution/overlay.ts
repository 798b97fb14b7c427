/**
 * The keys of a transaction as its units see them: the snapshot that was read, with the units' changes on top (X2). It
 * records what the units have depended on, so that the commit checks nothing else.
 */

import type { ReadEntry } from '../../client/transactions/attempt.ts';
import { nameOf, plainStep, type Step } from '../../client/transactions/operations.ts';
import { KeyvalError } from '../../errors.ts';
import { AtomicKind, type AtomicLimits } from '../../protocol/atomic-codec.ts';
import type { TimeLimit } from '../lua/limits.ts';
import { latin1Of } from '../reply.ts';
import { bytesOf } from './native-keys.ts';

export const NO_TTL = 0;
export const KEEP_TTL = -1;

/** What the units have done to a key. */
export interface Change {
  /** The new value, null if the key is deleted, or undefined if only its TTL has changed. */
  readonly value: string | null | undefined;
  /** The new TTL, `NO_TTL`, or `KEEP_TTL` if the key retains the deadline that it has at the commit. */
  readonly ttlMs: number;
}

export interface Message {
  readonly channel: string;
  readonly text: string;
}

/** The state of a key at the time of WATCH. */
export type Watched = Pick<ReadEntry, 'revision' | 'deadlineMs'>;

export const ABSENT: ReadEntry = { revision: 0n, value: new Uint8Array(0), size: 0, deadlineMs: 0, ttlMs: NO_TTL };
const DELETED: Change = { value: null, ttlMs: NO_TTL };

/** Reports that a unit needs a large value that its snapshot omits, but that a transaction could read. */
export class OmittedValueError extends KeyvalError {}

export class Overlay {
  /** The Unix time at which the overlay was created. All its commands use it as the current time. */
  readonly unixMs: number;
  readonly changes: Map<string, Change> = new Map();
  readonly messages: Message[] = [];
  /** The keys whose snapshot the units have used. The flag is true if they have also used the TTL. */
  readonly used: Map<string, boolean> = new Map();
  /** Undoes what the units have recorded outside the overlay, in case its changes do not take effect. */
  readonly undos: (() => void)[] = [];
  /** The time limit of the current unit's scripts, or null before the first of them starts. */
  scriptLimit: TimeLimit | null = null;
  /** The total size of the values and messages that were written. */
  writtenBytes = 0;
  readonly #snapshot: { entryOf(key: string): ReadEntry };
  readonly #limits: AtomicLimits;
  readonly #decoded: Map<string, string> = new Map();

  constructor(snapshot: { entryOf(key: string): ReadEntry }, unixMs: number, limits: AtomicLimits) {
    this.#snapshot = snapshot;
    this.unixMs = unixMs;
    this.#limits = limits;
  }

  #read(key: string, usesTtl = false): ReadEntry {
    if (usesTtl || !this.used.has(key)) this.used.set(key, usesTtl);
    return this.#snapshot.entryOf(key);
  }

  /** Returns the length of a key's value, or null if the key does not exist. */
  sizeOf(key: string): number | null {
    const written = this.changes.get(key)?.value;
    if (written !== undefined) return written === null ? null : written.length;
    const { revision, size } = this.#read(key);
    return revision === 0n ? null : size;
  }

  has(key: string): boolean {
    return this.sizeOf(key) !== null;
  }

  /** @throws KeyvalError KV_TOO_LARGE if the value exceeds the limit for transactions. */
  get(key: string): string | null {
    const written = this.changes.get(key)?.value;
    if (written !== undefined) return written;
    const { revision, size, value } = this.#read(key);
    if (revision === 0n) return null;
    this.requireFit(key, size);
    if (value.length < size)
      throw new OmittedValueError('KV_TOO_LARGE', `the value of ${nameOf({ key })} must be read separately`);
    const text = this.#decoded.get(key) ?? latin1Of(value, 0, value.length);
    this.#decoded.set(key, text);
    return text;
  }

  /** Returns the remaining TTL of a key that exists, or `NO_TTL`. */
  ttlOf(key: string): number {
    const ttlMs = this.changes.get(key)?.ttlMs ?? KEEP_TTL;
    return ttlMs === KEEP_TTL ? this.#read(key, true).ttlMs : ttlMs;
  }

  /** Returns true if neither the value nor the TTL of a key has changed since WATCH. */
  isUnchanged(key: string, watched: Watched): boolean {
    const change = this.changes.get(key);
    // Removing the TTL of a key that has none, as GETEX can, changes nothing.
    const isNoChange = change?.value === undefined && change?.ttlMs === NO_TTL && watched.deadlineMs === 0;
    if (change !== undefined && !isNoChange) return false;
    const { revision, deadlineMs } = this.#read(key, true);
    return revision === watched.revision && deadlineMs === watched.deadlineMs;
  }

  /** @throws KeyvalError KV_TOO_LARGE if a value of this size exceeds the limit for transactions. */
  requireFit(key: string, bytes: number): void {
    if (bytes <= this.#limits.valueBytes) return;
    const text = `the value of ${nameOf({ key })} has ${bytes} bytes, but this command, script or MULTI block handles at most ${this.#limits.valueBytes}; use a plain GET or SET`;
    throw new KeyvalError('KV_TOO_LARGE', text);
  }

  set(key: string, value: string, ttlMs: number): void {
    this.requireFit(key, value.length);
    this.writtenBytes += value.length;
    this.changes.set(key, { value, ttlMs: ttlMs === KEEP_TTL ? (this.changes.get(key)?.ttlMs ?? KEEP_TTL) : ttlMs });
  }

  /** Sets or removes the TTL of a key that exists. */
  expire(key: string, ttlMs: number): void {
    this.changes.set(key, { value: this.changes.get(key)?.value, ttlMs });
  }

  /** Deletes a key, and returns whether it existed. */
  delete(key: string): boolean {
    const existed = this.has(key);
    if (existed) this.changes.set(key, DELETED);
    return existed;
  }

  /** @throws KeyvalError KV_TOO_LARGE if the message exceeds the limits of a transaction. */
  publish(channel: string, text: string): void {
    if (text.length > this.#limits.valueBytes)
      throw new KeyvalError(
        'KV_TOO_LARGE',
        `the message for ${nameOf({ key: channel })} has ${text.length} bytes, but the limit is ${this.#limits.valueBytes}; store it in a key and publish the key's name`,
      );
    this.writtenBytes += text.length;
    if (this.messages.push({ channel, text }) > this.#limits.operations)
      throw new KeyvalError(
        'KV_TOO_LARGE',
        `a script or MULTI block may publish at most ${this.#limits.operations} messages`,
      );
  }

  /** Returns the change to `key` if one conditional native write can commit the overlay, which names no other key. */
  plainChangeOf(key: string): Change | null {
    const change = this.changes.get(key);
    if (change === undefined || this.used.get(key) === true || this.messages.length > 0) return null;
    if (change.ttlMs !== KEEP_TTL) return change;
    return this.#snapshot.entryOf(key).revision === 0n ? { ...change, ttlMs: NO_TTL } : null;
  }

  /** Returns a function that discards the messages and the changes to `keys` from now on. */
  savepoint(keys: readonly string[]): () => void {
    const saved = keys.map((key) => this.changes.get(key));
    const { length } = this.messages;
    return () => {
      this.messages.length = length;
      for (const [at, change] of saved.entries()) {
        if (change === undefined) this.changes.delete(keys[at] as string);
        else this.changes.set(keys[at] as string, change);
      }
    };
  }
}

export function stepOfChange(key: string, { value, ttlMs }: Change): Step {
  if (value === null) return plainStep(AtomicKind.remove, key);
  if (value === undefined) return { ...plainStep(AtomicKind.expire, key), ttlMs };
  const argument = bytesOf(value);
  return ttlMs === KEEP_TTL
    ? { kind: AtomicKind.putKeepingTtl, key, ttlMs: 0, argument }
    : { kind: AtomicKind.put, key, ttlMs, argument };
}

export function stepOfMessage({ channel, text }: Message): Step {
  return { kind: AtomicKind.publish, key: channel, ttlMs: 0, argument: bytesOf(text) };
}
