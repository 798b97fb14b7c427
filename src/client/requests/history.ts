/** Implements `history` and `rollback`, which read the records of a key's previous values with ordinary requests. */
import { absenceOf, HISTORY_KEY_BYTES_MAX, parseRecordName, recordPrefixOf } from '../../base/history-keys.ts';
import { describeValue } from '../../base/option-table.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { OmitFlag } from '../../protocol/client-codec.ts';
import { type Instant, instantAt } from '../../waiting.ts';
import type { ClientView } from '../client.ts';
import { type Key, keyText } from '../input/key-buffer.ts';
import { withKeyInMessage } from '../input/key-in-errors.ts';
import * as tables from '../input/option-tables.ts';
import {
  type DeleteOptions,
  type HistoryOptions,
  type RequestOptions,
  validateOptions,
} from '../input/request-options.ts';
import type { NamespaceHost } from '../namespaces/host.ts';
import { type ScannedEntry, withoutValue } from './scan-entries.ts';

/** A previous state of a key, as yielded by `history`. */
export interface KeyVersion<V> {
  /** The revision that the key had, or 0n if it was absent, had a TTL or was ephemeral. Pass it to `rollback`. */
  readonly revision: bigint;
  /**
   * The value, or null if `revision` is 0n or the call has `values: false`.
   * @throws KeyvalError `error` on access, if that is set. The iteration itself continues.
   */
  readonly value: V | null;
  /** Set if the codec or schema rejects the value. Check it before you read `value`. */
  readonly error?: KeyvalError;
  /**
   * If `revision` is 0n, true if the key had a TTL or was ephemeral, and false if it was absent. A version that was saved
   * before the cluster's upgrade from 0.5.0 does not say which.
   */
  readonly hadTtl?: boolean;
  /** The `Date` of the write that ended this state, by the clock of the key's primary. */
  readonly replacedAt: Instant;
}

type BytesView = ClientView<Uint8Array>;

/** @internal */
export const MISSING_VERSION_CAUSES =
  'it may have expired, newer versions may have replaced it, or the history lists its value under the revision of a later, unchanged write';

/**
 * @internal Returns the prefix of the names of a key's records.
 * @throws KeyvalError KV_BAD_KEY if the key cannot have a history.
 */
export function requireRecordPrefix(key: Key): Uint8Array {
  const prefix = recordPrefixOf(Buffer.from(keyText(key), 'latin1'));
  if (prefix !== null) return prefix;
  const text = `the key cannot have a history; its name must have 1 to ${HISTORY_KEY_BYTES_MAX} bytes, no zero byte and no braces without a {tag}, and must not end with '/.keep'`;
  throw withKeyInMessage(new KeyvalError('KV_BAD_KEY', text), key);
}

/** @internal Yields the versions of a key, newest first. An error from `decode` affects only that version. */
export async function* listVersions<V>(
  bytes: BytesView,
  key: Key,
  options: HistoryOptions | undefined,
  decode: (value: Uint8Array) => V | null | Promise<V | null>,
): AsyncGenerator<KeyVersion<V>> {
  validateOptions(tables.history, options);
  const prefix = requireRecordPrefix(key);
  const { values = true, ...request } = options ?? {};
  // Unlike a range, this read waits for the client's earlier writes of the key (R29).
  const current = await bytes.outline(key, request);
  const currentRevision = current?.ttlMs === null ? current.revision : 0n;
  const strict = { ...request, reads: 'strict' } as const;
  let isNewest = true;
  for await (const record of bytes.range({ ...strict, prefix, values, reverse: true })) {
    const name = parseRecordName(record.keyBytes);
    if (name === null) continue;
    const { revision } = name;
    // A write that failed or changed nothing has also saved the state that it found.
    const isCurrent =
      isNewest &&
      (revision === currentRevision ||
        (await (revision === 0n
          ? isEphemeral(bytes, key, currentRevision, record, request)
          : currentRevision !== 0n && haveSameValue(bytes, key, record.keyBytes, request))));
    isNewest = false;
    if (isCurrent) continue;
    const marker = revision === 0n && (record.value ?? (await bytes.get(record.keyBytes, strict)));
    const absence = marker ? absenceOf(marker) : 'unknown';
    const version = {
      revision,
      value: null as V | null,
      replacedAt: instantAt(name.timeMs),
      ...(absence !== 'unknown' && { hadTtl: absence === 'ttl' }),
    };
    try {
      if (revision !== 0n && record.value !== null) version.value = await decode(record.value);
    } catch (error) {
      if ((error as KeyvalError).code !== 'KV_USAGE') throw error;
      withoutValue(version, error);
    }
    yield version;
  }
}

/** @internal Returns whether two keys exist and have the same bytes. It downloads no large value. */
export async function haveSameValue(bytes: BytesView, one: Key, other: Key, request: RequestOptions): Promise<boolean> {
  const keys = [one, other];
  const [first, second] = await Promise.all(keys.map((key) => bytes.outline(key, request, OmitFlag.large)));
  if (!first || !second || first.size !== second.size) return false;
  if (first.value !== null && second.value !== null) return Buffer.compare(first.value, second.value) === 0;
  const digests = await Promise.all(keys.map((key) => bytes.digest(key, request)));
  return digests[0] !== null && digests[0]?.sha256 === digests[1]?.sha256;
}

/**
 * Returns whether a key without a TTL, whose newest record is of its absence, is ephemeral. Only its lock shows that, so
 * the result is false for a user who may not inspect the lock.
 */
async function isEphemeral(
  bytes: BytesView,
  key: Key,
  revision: bigint,
  absence: ScannedEntry<unknown>,
  request: RequestOptions,
): Promise<boolean> {
  if (revision === absence.revision + 1n) return false; // The write that caused the record has created the key.
  try {
    return (await bytes.admin(request).lock(key)).lock?.hasEphemeralKey === true;
  } catch (error) {
    if ((error as KeyvalError).code !== 'KV_FORBIDDEN') throw error;
    return false;
  }
}

/** @internal Writes the saved bytes of `revision`, or deletes the key for 0n. Returns the key's new revision. */
export async function rollBack(
  { core, bytes }: Pick<NamespaceHost, 'core' | 'bytes'>,
  key: Key,
  revision: bigint,
  options: DeleteOptions | undefined,
): Promise<bigint> {
  validateOptions(tables.rollback, options);
  if (typeof revision !== 'bigint')
    throw usage(`rollback requires a revision from history(), which is a bigint, got ${describeValue(revision)}`);
  const prefix = requireRecordPrefix(key);
  const { fence, ifRevision: _ifRevision, ...request } = options ?? {};
  using _running = core.drain.enter([]);
  const { run, release } = core.reserve(fence, [key]);
  try {
    await run(() => bytes.outline(key, request)); // The client's earlier writes may still have to save the revision.
    const value = await readSavedValue(bytes, prefix, revision, request);
    if (value === null) {
      const text = `the history has no revision ${revision}; ${MISSING_VERSION_CAUSES}`;
      throw withKeyInMessage(new KeyvalError('KV_NOT_FOUND', text), key);
    }
    if (revision !== 0n) return await run(() => bytes.put(key, value, options));
    await run(() => bytes.delete(key, options));
    return 0n;
  } finally {
    release();
  }
}

/** Returns the value of a record of `revision`, or null if there is none. It downloads no other version. */
async function readSavedValue(
  bytes: BytesView,
  prefix: Uint8Array,
  revision: bigint,
  request: RequestOptions,
): Promise<Uint8Array | null> {
  const read = { ...request, reads: 'strict' } as const;
  for await (const { keyBytes } of bytes.range({ ...read, prefix, values: false, reverse: true })) {
    if (parseRecordName(keyBytes)?.revision !== revision) continue;
    // If the record is gone, a newer one of the same revision may have replaced it.
    return (await bytes.get(keyBytes, read)) ?? readSavedValue(bytes, prefix, revision, request);
  }
  return null;
}
