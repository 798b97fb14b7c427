/** Reads, writes and deletes single keys. Every change is conditional on the revision that the user has seen. */
import { type CollectionPreview, previewCollection } from '../../base/packed-preview.ts';
import type { KeyDetails, KeyJson, KeyVersion } from '../../documents/key-json.ts';
import { type Api, ApiError } from '../shared/api.ts';
import { decodeBase64, textToBytes } from '../shared/bytes.ts';
import { withQuery } from '../shared/query.ts';

/** A larger value is only fetched for a download. */
export const PREVIEW_BYTES_MAX: number = 1024 * 1024;
const READ_ATTEMPTS = 3;
const TRANSFER_TIMEOUT_MS = 600_000;

export interface StoredKey {
  readonly bytes: number;
  readonly revision: string;
  readonly ttlMs: number | undefined;
  /** Null if the value is too large for a preview. */
  readonly value: Uint8Array | null;
  /** The preview of a Redis collection, or null for any other value. */
  readonly collection: CollectionPreview | null;
}

/**
 * Returns a key with its value, or null if it does not exist. The value of `known` is reused if it is still current.
 *
 * A small value arrives together with its size. Any other is requested by revision, so the node rejects the request if a
 * value of unknown size has replaced it.
 */
export async function readKey(
  api: Api,
  key: string,
  known: StoredKey | null,
  signal?: AbortSignal,
): Promise<StoredKey | null> {
  for (let attempt = 1; ; attempt += 1) {
    const details = await readDetails(api, key, true, signal);
    if (details === null) return null;
    const { bytes, revision, ttlMs } = details;
    if (revision === known?.revision) return { ...known, ttlMs };
    try {
      const value = await readValue(api, key, details, signal);
      return { bytes, revision, ttlMs, value, collection: value && previewCollection(value) };
    } catch (error) {
      if (attempt === READ_ATTEMPTS || !(isConflict(error) || isMissing(error))) throw error;
    }
  }
}

/** Returns the size, revision and TTL of a key, or null if it does not exist. */
export function readDetails(api: Api, key: string, values: boolean, signal?: AbortSignal): Promise<KeyDetails | null> {
  return api
    .json<KeyDetails>(withQuery('kv', { key, details: true, values }), { ...(signal && { signal }) })
    .catch((error) => (isMissing(error) ? null : Promise.reject(error)));
}

async function readValue(api: Api, key: string, details: KeyDetails, signal?: AbortSignal): Promise<Uint8Array | null> {
  const { value, value64, bytes, revision } = details;
  if (value !== undefined) return textToBytes(value);
  if (value64 !== undefined) return decodeBase64(value64);
  if (bytes > PREVIEW_BYTES_MAX) return null;
  const options = { headers: conditionOn(revision), ...(signal && { signal }) };
  return new Uint8Array(await (await api.request(withQuery('kv', { key }), options)).arrayBuffer());
}

/**
 * Stores a value if the key has `revision` or, if that is null, does not exist.
 * @throws ApiError KV_CONFLICT otherwise.
 */
export async function writeKey(
  api: Api,
  key: string,
  body: Uint8Array<ArrayBuffer>,
  revision: string | null,
  ttlMs: number | undefined,
): Promise<void> {
  await api.json(withQuery('kv', { key, ttlMs }), { method: 'PUT', headers: conditionOn(revision), body });
}

/** @throws ApiError KV_CONFLICT if the key does not have `revision`. */
export async function deleteKey(api: Api, key: string, revision: string): Promise<void> {
  await api.json(withQuery('kv', { key }), { method: 'DELETE', headers: conditionOn(revision) });
}

/** Returns a version from a key's history, or null if it represents the key's absence. */
export async function readVersion(
  api: Api,
  key: string,
  { revision, bytes }: KeyVersion,
  signal: AbortSignal,
): Promise<StoredKey | null> {
  if (bytes === undefined) return null;
  const response =
    bytes > PREVIEW_BYTES_MAX ? null : await api.request(withQuery('history', { key, revision }), { signal });
  const value = response && new Uint8Array(await response.arrayBuffer());
  return { bytes, revision, ttlMs: undefined, value, collection: value && previewCollection(value) };
}

/**
 * Restores the version `to` if the key has `revision` or, if that is null, does not exist. Returns the new revision, which
 * is 0 if the key is now absent.
 * @throws ApiError KV_CONFLICT otherwise, or KV_NOT_FOUND if the history no longer has the version.
 */
export async function rollBackKey(api: Api, key: string, to: string, revision: string | null): Promise<string> {
  const options = { method: 'POST', headers: conditionOn(revision) } as const;
  return (await api.json<KeyJson<'RolledBack'>>(withQuery('rollback', { key, to }), options)).revision;
}

/** Saves the current value, or the saved one with `revision`, as a file. A plain link would send no credentials. */
export async function downloadKey(api: Api, key: string, revision?: string): Promise<void> {
  const path = withQuery(revision === undefined ? 'kv' : 'history', { key, revision });
  const response = await api.request(path, { timeoutMs: TRANSFER_TIMEOUT_MS });
  const blob = await response.blob().catch(() => {
    throw new ApiError(0, 'KV_UNREACHABLE', 'the download was interrupted; try again');
  });
  const link = document.createElement('a');
  link.href = URL.createObjectURL(blob);
  link.download = `${key.slice(-100).replace(/[^\w-]+/g, '_')}.bin`;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 10_000);
}

export function isConflict(error: unknown): boolean {
  return error instanceof ApiError && error.code === 'KV_CONFLICT';
}

function isMissing(error: unknown): boolean {
  return error instanceof ApiError && error.code === 'KV_NOT_FOUND';
}

function conditionOn(revision: string | null): Record<string, string> {
  return revision === null ? { 'If-None-Match': '*' } : { 'If-Match': `"${revision}"` };
}
