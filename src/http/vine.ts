/**
 * Serves `/vine`, the eventually consistent map that nodes replicate by gossip, from this node's own copy. No request
 * waits for another node or needs a quorum.
 *
 * A body sent as `application/json` is stored as the parsed value, and one sent as `application/octet-stream` as bytes.
 * Any other body is a string if it is valid UTF-8. A write is lost if this node dies before passing it on.
 */

import { isUtf8 } from 'node:buffer';
import { startsWith } from '../base/bytes.ts';
import { formatKey } from '../client/input/key-in-errors.ts';
import { bytesField, type KeyJson, type ListingRow } from '../documents/key-json.ts';
import { KeyvalError, usage } from '../errors.ts';
import { VALUE_BYTES_MAX } from '../gossip/core/limits.ts';
import { checkedKey, isReserved } from '../gossip/vine/keys.ts';
import type { Member } from '../gossip/vine/member/member-map.ts';
import { joinValue, splitValue, type ValueType } from '../gossip/vine/values.ts';
import { type Call, requirePermission, yieldTurn } from './call.ts';
import { FirstKeys, limitOf, linkNextPage, type Page } from './paging.ts';
import { VALUES_BYTES_MAX } from './prefixes.ts';
import { notFound } from './reads.ts';
import { sendBytes, sendJson } from './responses.ts';
import { bodyOf } from './writes.ts';

const KEYS_PER_TURN = 2048;
/** Request headers that are rejected, because ignoring them would suggest guarantees that the gossiped map lacks. */
const UNSUPPORTED_HEADERS = ['If-Match', 'If-None-Match', 'X-TTL', 'Fencing-Token', 'Fencing-Key'];

export function getVineKey(call: Call): void {
  const stored = memberOf(call).get(keyOf(call))?.value;
  if (!stored) return notFound(call, `this node's copy of the gossiped map has no key ${formatKey(call.key)}`);
  const { type, body } = splitValue(stored);
  call.exchange.responseHeaders.push('X-Value-Type', type);
  sendBytes(call.exchange, 200, 'application/octet-stream', body);
}

export async function putVineKey(call: Call): Promise<void> {
  const key = keyOf(call);
  rejectUnsupportedHeaders(call);
  const body = await bodyOf(call, VALUE_BYTES_MAX);
  requirePermission(call.caller, 'write', call.key); // The permission may have been revoked while the body arrived.
  memberOf(call).set(key, joinValue(typeOf(call.exchange.header('content-type') ?? '', body), body));
  sendJson(call.exchange, 200, { accepted: true } satisfies KeyJson<'Accepted'>);
}

/**
 * Deletes a key from the gossiped map. The deletion is gossiped even if this node lacks the key, because an older write
 * may still be in flight.
 */
export function deleteVineKey(call: Call): void {
  rejectUnsupportedHeaders(call);
  memberOf(call).set(keyOf(call), null);
  sendJson(call.exchange, 200, { accepted: true } satisfies KeyJson<'Accepted'>);
}

export function listVine(call: Call): Promise<void> {
  const member = memberOf(call);
  const withValues = call.query.flag('values');
  return call.clients.runLocalScan(call.caller, async () => {
    const { keys, hasMore } = await findPage(call, member);
    requirePermission(call.caller, 'read', call.key); // The permission may have been revoked during the walk.
    const rows = withValues ? rowsOf(member, keys) : keys.map(String);
    if (hasMore || rows.length < keys.length) linkNextPage(call, keys[rows.length - 1] as Buffer);
    const present = rows.filter((row) => row !== null);
    sendJson(call.exchange, 200, present);
  });
}

async function findPage(call: Call, member: Member): Promise<Page> {
  const found = new FirstKeys(limitOf(call), call.query.bytes('after'));
  let count = 0;
  for (const { key } of [...member.values()]) {
    const bytes = Buffer.from(key);
    if (!isReserved(key) && startsWith(bytes, call.key)) found.add(bytes);
    count += 1;
    if (count % KEYS_PER_TURN === 0) await yieldTurn(call);
  }
  return found.page();
}

/** Returns a row for each key until the page is full, and null for a key that was deleted during the walk. */
function rowsOf(member: Member, keys: readonly Buffer[]): (ListingRow | null)[] {
  const rows: (ListingRow | null)[] = [];
  let bytes = 0;
  for (const key of keys.map(String)) {
    const stored = member.get(key)?.value;
    const value = stored ? splitValue(stored) : null;
    rows.push(value && { key, ...bytesField('value', value.body), type: value.type });
    bytes += value?.body.length ?? 0;
    if (bytes >= VALUES_BYTES_MAX) break;
  }
  return rows;
}

function memberOf({ gossipMap, node }: Call): Member {
  const { address } = node.context.settings;
  if (gossipMap === null) throw usage(`${address} runs with --gossip off; start it without that option to use /vine`);
  if (gossipMap.member !== null) return gossipMap.member;
  throw new KeyvalError('KV_NO_QUORUM', `${address} has not joined a cluster yet; \`keyval status\` shows why`);
}

function keyOf({ key }: Call): string {
  if (isUtf8(key)) return checkedKey(key.toString());
  throw new KeyvalError('KV_BAD_KEY', `a key of the gossiped map must be valid UTF-8, got ${formatKey(key)}`);
}

function rejectUnsupportedHeaders({ exchange }: Call): void {
  const name = UNSUPPORTED_HEADERS.find((header) => exchange.header(header.toLowerCase()) !== undefined);
  if (name !== undefined) throw usage(`the gossiped map does not support ${name}; omit the header, or use /kv`);
}

/** Chooses the type with which JavaScript callers receive the value. */
function typeOf(contentType: string, body: Buffer): ValueType {
  if (!/^application\/(?:[\w.-]+\+)?json[ \t]*(?:;|$)/i.test(contentType))
    return isUtf8(body) && !/^application\/octet-stream\b/i.test(contentType) ? 'string' : 'bytes';
  if (isJson(body)) return 'json';
  throw usage('the body is not valid JSON; correct it, or send another Content-Type');
}

function isJson(body: Buffer): boolean {
  try {
    JSON.parse(body.toString());
    return isUtf8(body);
  } catch {
    return false;
  }
}
