/**
 * Handles HTTP PUT, POST, PATCH and DELETE requests for a single key, including conditions, fencing tokens and TTLs.
 *
 * A streamed body is not retained, so a failover during its upload causes 503 or 504 instead of a retry. An upload
 * reserves its memory on the primary when it starts, so many slow uploads can cause other large writes to be rejected.
 */

import { formatKey } from '../client/input/key-in-errors.ts';
import type { DeleteOptions, SwapOptions, WriteOptions } from '../client/input/request-options.ts';
import { putStreamed, type StreamedOptions } from '../client/requests/streamed-values.ts';
import type { KeyJson } from '../documents/key-json.ts';
import { KeyvalError, usage } from '../errors.ts';
import { BUFFERED_BYTES_MAX } from '../gateway/clients.ts';
import { ATOMIC_VALUE_BYTES_MAX } from '../protocol/atomic-codec.ts';
import { VALUE_BYTES_MAX } from '../protocol/limits.ts';
import { auditWrite } from './audit.ts';
import { type Call, requireEmptyBody, requirePermission } from './call.ts';
import { parseForm } from './forms.ts';
import { parseRevision, percentDecoded, percentEncoded } from './parameters.ts';
import { notFound } from './reads.ts';
import { sendError, sendJson } from './responses.ts';

const TTL_MS_MAX: number = 2 ** 47;
/** The maximum size of a form. It is small because forms are parsed synchronously. */
const FORM_BYTES_MAX: number = 256 * 1024;
/** The revision tried first for `If-Match: *`. Any value works except 0, which means that the key must not exist. */
const FIRST_GUESS = 1n;
const ATTEMPTS_MAX = 16;
/** The maximum length of a Location header. RFC 9110, section 4.1, recommends support for URLs of this length. */
const LOCATION_LENGTH_MAX = 8000;

/**
 * The precondition of a write: the required revision, 0n if the key must not exist, '*' if it must exist, or null for
 * an unconditional write.
 */
type Condition = bigint | '*' | null;

export async function putKey(call: Call): Promise<void> {
  const options = { ...ttlOf(call), ...fenceOf(call, call.key) };
  const put = call.query.flag('ephemeral') ? putEphemeral : putBody;
  auditWrite(call, 'put', call.key);
  respondStored(call, 200, await put(call, conditionOf(call), options));
}

/** Stores the request body as a key that is deleted when its lock is released or lost (C19). */
async function putEphemeral(call: Call, condition: Condition, options: SwapOptions): Promise<bigint> {
  const { key, clients } = call;
  if (options.fence === undefined || !key.equals(options.fence.key as Buffer))
    throw usage('an ephemeral key needs the lock on the same key; acquire it and send its token in Fencing-Token');
  if (options.ttlMs !== undefined)
    throw usage('an ephemeral key cannot have a TTL, because it lasts as long as its lock; omit X-TTL and ttlMs');
  const value = await bodyOf(call, ATOMIC_VALUE_BYTES_MAX);
  requirePermission(call.caller, 'write', key); // The permission may have been revoked while the body arrived.
  return withCondition(condition, (precondition) =>
    clients.keys.putEphemeral(key, value, { ...options, ...precondition }),
  );
}

export function postKey(call: Call): Promise<void> {
  return create(call, call.key, (options) => putBody(call, 0n, options));
}

/**
 * Stores the request body under the key and returns the new revision. A large body is streamed to the primary. It is
 * buffered instead if its length is unknown, which the primary needs in advance, or if `If-Match: *` requires retries.
 */
async function putBody(call: Call, condition: Condition, options: SwapOptions): Promise<bigint> {
  const length = Number(call.exchange.header('content-length'));
  if (length > BUFFERED_BYTES_MAX && length <= VALUE_BYTES_MAX && condition !== '*')
    return withCondition(condition, (precondition) => streamBody(call, length, { ...options, ...precondition }));
  const value = await bodyOf(call, VALUE_BYTES_MAX);
  requirePermission(call.caller, 'write', call.key); // The permission may have been revoked while the body arrived.
  return withCondition(condition, (precondition) =>
    call.clients.keys.put(call.key, value, { ...options, ...precondition }),
  );
}

async function streamBody(call: Call, length: number, options: StreamedOptions): Promise<bigint> {
  rejectEncodedBody(call);
  const body = call.exchange.streamBody(length);
  // Wait for the first chunk, so that a caller cannot reserve memory just by sending a Content-Length.
  const ahead = [await body.next()];
  const next = async (): Promise<Uint8Array> => {
    const chunk = ahead.pop() ?? (await body.next());
    requirePermission(call.caller, 'write', call.key);
    return chunk;
  };
  return call.clients.withStreamClient(call.caller, length, ({ dispatcher, timeoutMs }) =>
    putStreamed(dispatcher, call.key, { length, next }, options, timeoutMs),
  );
}

/** Creates the key that the form names. With `?overwrite`, it stores the value as PUT does. */
export async function postForm(call: Call): Promise<void> {
  const { exchange, query, clients } = call;
  const { key, value } = parseForm(exchange.header('content-type') ?? '', await bodyOf(call, FORM_BYTES_MAX));
  call.node.requestStats.sampler.current?.countKey('writes', key);
  if (!query.flag('overwrite'))
    return create(call, key, (options) => clients.keys.put(key, value, { ...options, ifAbsent: true }));
  requirePermission(call.caller, 'write', key);
  const options = { ...ttlOf(call), ...fenceOf(call, key) };
  auditWrite(call, 'put', key);
  respondStored(
    call,
    200,
    await withCondition(conditionOf(call), (precondition) =>
      clients.keys.put(key, value, { ...options, ...precondition }),
    ),
  );
}

async function create(call: Call, key: Buffer, putIfAbsent: (options: SwapOptions) => Promise<bigint>): Promise<void> {
  const { exchange, caller } = call;
  requirePermission(caller, 'write', key);
  if (conditionOf(call)) throw usage('POST only creates new keys, so it does not support If-Match; use PUT');
  auditWrite(call, 'put', key);
  try {
    const revision = await putIfAbsent({ ...ttlOf(call), ...fenceOf(call, key) });
    const location = locationOf(key);
    if (location.length <= LOCATION_LENGTH_MAX) exchange.responseHeaders.push('Location', location);
    respondStored(call, 201, revision);
  } catch (error) {
    const { code, revision } = error as KeyvalError;
    if (code !== 'KV_CONFLICT' || !revision) throw error;
    sendError(
      exchange,
      new KeyvalError(code, `the key ${formatKey(key)} already exists; use PUT or POST /kv?overwrite to replace it`, {
        revision,
      }),
      409,
    );
  }
}

/**
 * Returns the URL of a key for the Location header. The key goes into the query string if a client or proxy might
 * normalize the path, or reject it because of a NUL byte.
 */
function locationOf(key: Buffer): string {
  const segments = key.toString('latin1').split('/');
  const isPathSafe = !key.includes(0) && !segments.some((segment) => /^\.{0,2}$/.test(segment));
  return `${isPathSafe ? '/kv/' : '/kv?key='}${percentEncoded(key)}`;
}

/** Sets or removes the TTL of a key. Its value and revision do not change. */
export async function patchTtl(call: Call): Promise<void> {
  const { exchange, query, key, clients } = call;
  const { ttlMs } = ttlOf(call);
  if (query.flag('persist') === (ttlMs !== undefined))
    throw usage('PATCH changes the TTL of a key; specify exactly one of X-TTL, ttlMs and persist');
  const condition = conditionOf(call);
  if (condition === 0n) throw usage('PATCH needs an existing key, so it does not support If-None-Match; use PUT');
  await requireEmptyBody(call, 'PATCH changes only the TTL, so it must not have a body; use PUT to store a value');
  const fence = fenceOf(call, key);
  auditWrite(call, 'expire', key);
  const exists = await withCondition(condition, (precondition) =>
    clients.keys.expire(key, ttlMs ?? Number.POSITIVE_INFINITY, { ...fence, ...precondition }),
  );
  if (exists) sendJson(exchange, 200, { updated: true } satisfies KeyJson<'Updated'>);
  else notFound(call);
}

export async function deleteKey(call: Call): Promise<void> {
  const isStrict = call.query.flag('strict');
  const fence = fenceOf(call, call.key);
  auditWrite(call, 'delete', call.key);
  const existed = await withCondition(conditionOf(call), (precondition) =>
    call.clients.keys.delete(call.key, { ...fence, ...precondition }),
  );
  if (isStrict && !existed) notFound(call);
  else sendJson(call.exchange, 200, { deleted: Number(existed) } satisfies KeyJson<'Deleted'>);
}

function respondStored({ exchange }: Call, status: number, revision: bigint): void {
  exchange.responseHeaders.push('ETag', `"${revision}"`);
  sendJson(exchange, status, { revision: `${revision}` } satisfies KeyJson<'Stored'>);
}

export function bodyOf(call: Call, bytesMax: number): Promise<Buffer> {
  rejectEncodedBody(call);
  return call.exchange.body(bytesMax);
}

function rejectEncodedBody({ exchange: { headers } }: Call): void {
  const isCoded = (headers['transfer-encoding']?.toLowerCase() ?? 'chunked') !== 'chunked';
  if (isCoded || headers['content-range'] !== undefined || (headers['content-encoding'] ?? 'identity') !== 'identity')
    throw usage(
      'partial and encoded bodies are not supported; omit Content-Range, Content-Encoding and any Transfer-Encoding other than chunked',
    );
}

function ttlOf({ exchange, query }: Call): SwapOptions {
  const ttlMs = query.integer('ttlMs', TTL_MS_MAX);
  const seconds = exchange.header('x-ttl');
  if (seconds === undefined) return ttlMs === undefined ? {} : { ttlMs };
  if (ttlMs !== undefined) throw usage('specify X-TTL or ttlMs, not both');
  if (/^\d{1,11}(?:\.\d+)?$/.test(seconds) && Number(seconds) > 0) return { ttlMs: Number(seconds) * 1000 };
  throw usage(`X-TTL must be a positive number of seconds, got ${formatKey(seconds) || 'an empty value'}`);
}

/**
 * Parses the Fencing-Token and Fencing-Key headers into write options. A fenced write requires the lock permission,
 * because its response reveals whether the lock is held. `key` is the default for Fencing-Key, or null if there is none.
 */
export function fenceOf({ exchange, caller }: Call, key: Buffer | null): WriteOptions {
  const text = exchange.header('fencing-token');
  const lock = exchange.header('fencing-key');
  if (text === undefined && lock === undefined) return {};
  if (text === undefined)
    throw usage('Fencing-Key requires Fencing-Token; note that curl omits a header with an empty value');
  const token = parseRevision(text);
  if (token === null)
    throw usage(
      `Fencing-Token must be a positive 64-bit decimal integer, got ${text === '' ? 'an empty value' : formatKey(text)}`,
    );
  const lockKey = lock === undefined ? key : percentDecoded(lock);
  if (lockKey === null) throw usage("a fenced transaction or message requires the lock's key in Fencing-Key");
  requirePermission(caller, 'lock', lockKey);
  return { fence: { key: lockKey, token } };
}

export function conditionOf({ exchange: { headers } }: Call): Condition {
  const { 'if-match': match, 'if-none-match': noneMatch } = headers;
  if (noneMatch === '*' && match === undefined) return 0n;
  if (noneMatch !== undefined) throw usage('on a write, If-None-Match must be * and cannot be combined with If-Match');
  if (match === undefined || match === '*') return match ?? null;
  const revision = parseRevision(match.replace(/^"(.*)"$/, '$1'));
  if (revision === null)
    throw usage(`If-Match must be * or a single ETag, got ${formatKey(match) || 'an empty value'}`);
  return revision;
}

/** Runs a write under a condition. For `If-Match: *`, `guess` is the revision to try first. */
export function withCondition<T>(
  condition: Condition,
  write: (precondition: DeleteOptions) => Promise<T>,
  guess: bigint = FIRST_GUESS,
): Promise<T> {
  return condition === '*' ? writeIfExists(write, guess) : write(condition === null ? {} : { ifRevision: condition });
}

/**
 * Implements `If-Match: *`: performs the write only if the key exists. Each conflict reports the key's current
 * revision, and the write is retried with that revision.
 */
async function writeIfExists<T>(write: (precondition: DeleteOptions) => Promise<T>, guess: bigint): Promise<T> {
  let ifRevision = guess;
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
    try {
      return await write({ ifRevision });
    } catch (error) {
      const { code, revision } = error as KeyvalError;
      // A conflict at the expected revision has another cause: the key is persistent and cannot become ephemeral.
      if (code !== 'KV_CONFLICT' || !revision || revision === ifRevision) throw error;
      ifRevision = revision;
    }
  }
  throw new KeyvalError('KV_OVERLOADED', 'the write kept conflicting with concurrent writes to the key; try again');
}
