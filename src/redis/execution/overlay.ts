/**
 * The keys of a transaction as its units see them: the snapshot that was read, with the units' changes on top (X2). It
 * records what the units have depended on, so that the commit checks nothing else.
 */

import { COLLECTION_BYTES_MAX, type CollectionType, type ValueType } from '../../base/packed.ts';
import { ABSENT, type ReadEntry } from '../../client/transactions/attempt.ts';
import { nameOf, plainStep, type Step } from '../../client/transactions/operations.ts';
import { KeyvalError } from '../../errors.ts';
import { AtomicKind, BULK_LIMITS } from '../../protocol/atomic-codec.ts';
import { encodePatch, PATCH_KEEPS_TTL } from '../../protocol/patch-codec.ts';
import { LimitError, WrongTypeError } from '../errors.ts';
import { latin1Of } from '../reply.ts';
import { Collection } from './collection.ts';
import type { IndexCache } from './index-cache.ts';
import { malformedError, markedTypeOf, packedOf, storedOf, stringStartOf } from './stored-values.ts';

/** The size from which a value's text is cached. Decoding a shorter value again costs less. */
const CACHED_TEXT_BYTES_MIN = 256;
export const NO_TTL = 0;
export const KEEP_TTL = -1;
/** The revision of an entry that was guessed (Y11). Unlike a real one, it does not identify the value. */
export const GUESSED_REVISION = 1n;

/** The state on top of which an overlay collects its changes. */
export interface Entries {
  /** Without this cache, each overlay parses the collections that it opens. */
  readonly indexes?: IndexCache;
  entryOf(key: string): ReadEntry;
}

/** What the units have done to a key. */
export interface Change {
  /** The new stored value, null if the key is deleted, or undefined if only its TTL has changed. */
  readonly value: string | Collection | null | undefined;
  /** The new TTL, `NO_TTL`, or `KEEP_TTL` if the key retains the deadline that it has at the commit. */
  readonly ttlMs: number;
  /** True if the TTL stands for a fixed time, so that it counts from the overlay's creation instead of the commit. */
  readonly isAbsolute?: boolean | undefined;
  /** The snapshot's value, if a collection replaces it with a patch (Y7). */
  readonly patched?: ReadEntry | undefined;
}

export interface Message {
  readonly channel: string;
  readonly text: string;
}

/** The state of a key at the time of WATCH. */
export type Watched = Pick<ReadEntry, 'revision' | 'deadlineMs' | 'absence'>;

const DELETED: Change = { value: null, ttlMs: NO_TTL };

export class Overlay {
  /** The Unix time at which the overlay was created. All its commands use it as the current time. */
  readonly unixMs: number;
  readonly changes: Map<string, Change> = new Map();
  readonly messages: Message[] = [];
  /** The keys that have received a value, in order, even if that was undone later. */
  readonly writtenKeys: string[] = [];
  /** The keys whose snapshot the units have used. The flag is true if they have also used the TTL. */
  readonly used: Map<string, boolean> = new Map();
  /** If not null, it collects the used keys with a TTL that have only been counted or deleted (X3). */
  protected counted: Set<string> | null = null;
  /** The used keys with a TTL that only calls with `isRevisable` have used. These may expire before the commit. */
  revisable: Set<string> | null = null;
  /**
   * If not null, it collects the keys that calls with `isRevisable` have deleted before any other use. The commit
   * deletes them without a check, and reports whether they existed (C53).
   */
  unchecked: Set<string> | null = null;
  /** The keys whose creation has made an earlier commit of the same calls conflict. */
  created: ReadonlySet<string> | null = null;
  /** True during a call whose reply can be corrected after the commit, because no write depends on it. */
  protected isRevisable = false;
  /** The total size of the values and messages that were written. */
  writtenBytes = 0;
  /** The size of the largest collection that the current command has saved. */
  largestSavedBytes = 0;
  readonly #snapshot: Entries;
  readonly #valueBytesMax: number;
  readonly #decoded: Map<string, string> = new Map();
  /**
   * The open collections, each with the number of savepoints when it was opened. One that was opened before the latest
   * savepoint must not be edited.
   */
  readonly #opened: Map<string, { collection: Collection; savepoints: number }> = new Map();
  /** The changes that were replaced since the first savepoint, oldest first. */
  readonly #replaced: [string, Change | undefined][] = [];
  #savepoints = 0;

  constructor(snapshot: Entries, unixMs: number, valueBytesMax: number = BULK_LIMITS.valueBytes) {
    this.#snapshot = snapshot;
    this.unixMs = unixMs;
    this.#valueBytesMax = valueBytesMax;
  }

  #read(key: string, usesTtl = false): ReadEntry {
    const entry = this.#snapshot.entryOf(key);
    if (!this.isRevisable) this.revisable?.delete(key);
    else if (entry.deadlineMs && !this.used.has(key)) this.revisable = (this.revisable ?? new Set()).add(key);
    if (usesTtl || !this.used.has(key)) this.used.set(key, usesTtl);
    this.counted?.delete(key);
    return entry;
  }

  #change(key: string, change: Change): void {
    if (this.#savepoints > 0) this.#replaced.push([key, this.changes.get(key)]);
    if (change.value !== undefined && change.value !== this.#opened.get(key)?.collection) this.#opened.delete(key);
    this.changes.set(key, change);
  }

  has(key: string): boolean {
    const written = this.changes.get(key)?.value;
    return written === undefined ? this.#read(key).revision !== 0n : written !== null;
  }

  /** Like `has`, for a reply that is a count. */
  counts(key: string): boolean {
    if (this.changes.has(key) || (this.used.has(key) && !this.counted?.has(key))) return this.has(key);
    const { revision, deadlineMs } = this.#read(key);
    if (deadlineMs && !(this.isRevisable && this.unchecked !== null)) this.counted?.add(key);
    return revision !== 0n;
  }

  /** Returns the length of the stored value of a key that exists. */
  storedSizeOf(key: string): number {
    const written = this.changes.get(key)?.value;
    return written === undefined ? this.#read(key).size : sizeOfValue(written);
  }

  /** Returns the type in the header of an existing key's value. */
  #markedTypeOf(key: string): ValueType | null {
    const written = this.changes.get(key)?.value;
    return written instanceof Collection ? written.type : markedTypeOf(key, written ?? this.#read(key).value);
  }

  /** Returns the type of a key's value, or null if the key does not exist. */
  typeOf(key: string): ValueType | null {
    return this.has(key) ? (this.#markedTypeOf(key) ?? 'string') : null;
  }

  /**
   * Returns the length of a string, or null if the key does not exist.
   * @throws ReplyError if the key has another type.
   */
  sizeOf(key: string): number | null {
    return this.has(key) ? this.storedSizeOf(key) - stringStartOf(this.#markedTypeOf(key)) : null;
  }

  /**
   * Returns a key's string, or null if the key does not exist.
   * @throws ReplyError unless the key is a string or absent, or KeyvalError KV_TOO_LARGE as `requireFit` does.
   */
  get(key: string): string | null {
    const written = this.changes.get(key)?.value;
    if (written instanceof Collection) throw new WrongTypeError();
    if (written !== undefined) return written?.slice(stringStartOf(markedTypeOf(key, written))) ?? null;
    const entry = this.#read(key);
    if (entry.revision === 0n) return null;
    const start = stringStartOf(markedTypeOf(key, entry.value));
    return this.#snapshotText(key, entry).slice(start);
  }

  #storedText(key: string): string {
    const written = this.changes.get(key)?.value;
    if (written instanceof Collection) return written.toBytes().toString('latin1');
    return written ?? this.#snapshotText(key, this.#read(key));
  }

  #snapshotText(key: string, entry: ReadEntry): string {
    const value = this.#snapshotValue(key, entry);
    if (value.length < CACHED_TEXT_BYTES_MIN) return latin1Of(value, 0, value.length);
    const text = this.#decoded.get(key) ?? latin1Of(value, 0, value.length);
    this.#decoded.set(key, text);
    return text;
  }

  #snapshotValue(key: string, { size, value }: ReadEntry): Uint8Array {
    this.requireFit(key, size);
    if (value.length < size)
      throw new KeyvalError('KV_TOO_LARGE', `the value of ${nameOf({ key })} must be read separately`);
    return value;
  }

  /**
   * Returns a key's collection, which is empty if the key does not exist. The caller must `save` it after any edit.
   * @throws ReplyError if the key has another type or is malformed.
   */
  open(key: string, type: CollectionType): Collection {
    if ((this.typeOf(key) ?? type) !== type) throw new WrongTypeError();
    const opened = this.#opened.get(key);
    let collection = opened?.collection;
    if (collection?.type !== type) collection = this.#load(key, type);
    else if (opened?.savepoints !== this.#savepoints) collection = collection.fork();
    this.#opened.set(key, { collection, savepoints: this.#savepoints });
    return collection;
  }

  #load(key: string, type: CollectionType): Collection {
    if (!this.has(key)) return new Collection(type);
    const written = this.changes.get(key)?.value;
    if (written instanceof Collection) return written.fork();
    if (this.storedSizeOf(key) > COLLECTION_BYTES_MAX) throw malformedError(key, 'it is too large for one');
    if (written) return new Collection(type, packedOf(key, type, bytesOfValue(written)));
    const entry = this.#read(key);
    const bytes = this.#snapshotValue(key, entry);
    const indexes = entry.revision === GUESSED_REVISION ? undefined : this.#snapshot.indexes;
    return new Collection(type, indexes?.open(key, entry.revision, type, bytes) ?? packedOf(key, type, bytes));
  }

  /**
   * Writes a new collection, or one that was opened for this key. An empty one deletes the key (Y2).
   * @throws KeyvalError KV_TOO_LARGE if it exceeds the limit, which fails the entire unit (Y9).
   */
  save(key: string, collection: Collection, ttlMs: number = KEEP_TTL): void {
    if (collection.length === 0) return void this.delete(key);
    const { byteLength, type } = collection;
    if (byteLength > COLLECTION_BYTES_MAX)
      throw new LimitError(
        'collection',
        `the ${type} ${nameOf({ key })} would have ${byteLength} bytes, but a collection may have at most ${COLLECTION_BYTES_MAX}; remove elements, or divide them among several keys`,
      );
    this.writtenBytes += collection.addedBytes;
    collection.addedBytes = 0;
    this.largestSavedBytes = Math.max(this.largestSavedBytes, byteLength);
    const old = this.used.has(key) ? this.#read(key) : ABSENT;
    this.#write(key, collection, ttlMs, old.revision !== 0n && old.size <= COLLECTION_BYTES_MAX ? old : undefined);
  }

  /** Returns the remaining TTL of a key that exists, or `NO_TTL`. */
  ttlOf(key: string): number {
    const ttlMs = this.changes.get(key)?.ttlMs ?? KEEP_TTL;
    return ttlMs === KEEP_TTL ? this.#read(key, true).ttlMs : ttlMs;
  }

  /** Returns true if neither the value nor the TTL of a key has changed since WATCH, and an absent key was not written. */
  isUnchanged(key: string, watched: Watched): boolean {
    const change = this.changes.get(key);
    // Removing the TTL of a key that has none, as GETEX can, changes nothing.
    const isNoChange = change?.value === undefined && change?.ttlMs === NO_TTL && watched.deadlineMs === 0;
    if (change !== undefined && !isNoChange) return false;
    const { revision, deadlineMs, absence } = this.#read(key, true);
    if (watched.absence && absence !== watched.absence) return false;
    return revision === watched.revision && deadlineMs === watched.deadlineMs;
  }

  /** @throws KeyvalError KV_TOO_LARGE if a value of this size exceeds the limit for transactions. */
  requireFit(key: string, bytes: number): void {
    if (bytes <= this.#valueBytesMax) return;
    const text = `the value of ${nameOf({ key })} has ${bytes} bytes, but this command, script or MULTI block handles at most ${this.#valueBytesMax}; use a plain GET or SET`;
    throw new LimitError('value', text);
  }

  /** Writes a string over a value of any type. */
  set(key: string, value: string, ttlMs: number, isAbsolute = false): void {
    this.#setStored(key, storedOf(value), ttlMs);
    if (isAbsolute) this.expire(key, ttlMs, true);
  }

  /** Copies the value and the TTL of a key that exists, whatever its type. */
  copy(source: string, target: string): void {
    this.#setStored(target, this.#storedText(source), this.ttlOf(source));
    const { ttlMs = KEEP_TTL, isAbsolute } = this.changes.get(source) ?? {};
    if (isAbsolute || ttlMs === KEEP_TTL) this.expire(target, this.ttlOf(source), true);
  }

  #setStored(key: string, value: string, ttlMs: number): void {
    this.requireFit(key, value.length);
    this.writtenBytes += value.length;
    this.#write(key, value, ttlMs);
  }

  #write(key: string, value: string | Collection, ttlMs: number, patched?: ReadEntry): void {
    const earlier = this.changes.get(key);
    if (!earlier?.value) this.writtenKeys.push(key);
    const retained = ttlMs === KEEP_TTL ? earlier : undefined;
    this.#change(key, { value, patched, ttlMs: retained?.ttlMs ?? ttlMs, isAbsolute: retained?.isAbsolute });
  }

  /** Sets or removes the TTL of a key that exists. */
  expire(key: string, ttlMs: number, isAbsolute = false): void {
    const change = this.changes.get(key);
    this.#change(key, {
      value: change?.value,
      patched: change?.patched,
      ttlMs,
      isAbsolute: isAbsolute && ttlMs !== NO_TTL,
    });
  }

  /** Deletes a key, and returns whether it existed. */
  delete(key: string): boolean {
    if (this.isRevisable && this.unchecked !== null && !this.used.has(key)) {
      const wasRead = this.#snapshot.entryOf(key).revision !== 0n;
      // A delete of an absent key aborts the blocks that watch it (C52), so it is avoided until creations cause conflicts.
      if (wasRead || this.created?.has(key) || (this.created?.size ?? 0) > 1) {
        this.unchecked.add(key);
        this.#change(key, DELETED);
        return wasRead;
      }
    }
    const existed = this.counts(key);
    if (existed) this.#change(key, DELETED);
    return existed;
  }

  /** @throws KeyvalError KV_TOO_LARGE if the message exceeds the limits of a transaction. */
  publish(channel: string, text: string): void {
    if (text.length > this.#valueBytesMax)
      throw new LimitError(
        'message',
        `the message for ${nameOf({ key: channel })} has ${text.length} bytes, but the limit is ${this.#valueBytesMax}; store it in a key and publish the key's name`,
      );
    this.writtenBytes += text.length;
    if (this.messages.push({ channel, text }) > BULK_LIMITS.operations)
      throw new KeyvalError(
        'KV_TOO_LARGE',
        `a script or MULTI block may publish at most ${BULK_LIMITS.operations} messages`,
      );
  }

  /** Returns the change to `key` if one conditional native write can commit the overlay, which names no other key. */
  plainChangeOf(key: string): Change | null {
    const change = this.changes.get(key);
    if (change === undefined || this.used.get(key) === true || this.messages.length > 0) return null;
    // Only a transaction's delete aborts the blocks that watch a key that was created and deleted again (C52).
    if (change.value === null && this.#snapshot.entryOf(key).revision === 0n) return null;
    if (change.ttlMs !== KEEP_TTL || change.patched !== undefined) return change;
    return this.#snapshot.entryOf(key).revision === 0n ? { ...change, ttlMs: NO_TTL } : null;
  }

  /** Returns a function that discards the messages and changes from now on. It may be called repeatedly. */
  savepoint(): () => void {
    const [messageCount, replacedCount] = [this.messages.length, this.#replaced.length];
    this.#savepoints += 1;
    return () => {
      this.messages.length = messageCount;
      this.#opened.clear();
      for (const [key, change] of this.#replaced.splice(replacedCount).reverse()) {
        if (change === undefined) this.changes.delete(key);
        else this.changes.set(key, change);
      }
    };
  }
}

/**
 * Returns a patch even if it retains nothing, because a full node accepts only a patch that does not grow the value.
 */
function patchOf(collection: Collection, { revision, size, value }: ReadEntry): Uint8Array {
  const patch = collection.base?.bytes === value ? encodePatch(revision, size, collection.pieces()) : null;
  // The ranges between many short elements can exceed the size of any value.
  return patch !== null && patch.length <= COLLECTION_BYTES_MAX
    ? patch
    : encodePatch(revision, size, [collection.toBytes()]);
}

export function sizeOfValue(value: string | Collection | null): number {
  return typeof value === 'string' ? value.length : (value?.byteLength ?? 0);
}

export function bytesOfValue(value: string | Collection): Buffer {
  return typeof value === 'string' ? Buffer.from(value, 'latin1') : value.toBytes();
}

export function stepOfChange(key: string, { value, ttlMs, patched }: Change): Step {
  if (value === null) return plainStep(AtomicKind.remove, key);
  if (value === undefined) return { ...plainStep(AtomicKind.expire, key), ttlMs };
  const isPatch = value instanceof Collection && patched !== undefined;
  const argument = isPatch ? patchOf(value, patched) : bytesOfValue(value);
  if (isPatch) return { kind: AtomicKind.patch, key, ttlMs: ttlMs === KEEP_TTL ? PATCH_KEEPS_TTL : ttlMs, argument };
  if (ttlMs === KEEP_TTL) return { kind: AtomicKind.putKeepingTtl, key, ttlMs: 0, argument };
  return { kind: AtomicKind.put, key, ttlMs, argument };
}

export function stepOfMessage({ channel, text }: Message): Step {
  return { kind: AtomicKind.publish, key: channel, ttlMs: 0, argument: Buffer.from(text, 'latin1') };
}
