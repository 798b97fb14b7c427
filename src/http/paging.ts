/**
 * Implements pagination for key listings, with a Link header that points to the next page.
 *
 * A key can be too long for a URL. In that case the link contains only the start of the key, in `after`, and a hash of
 * the complete key, in `afterHash`. The next request finds the key by that hash. If the key has been deleted, the
 * listing resumes after the shortened key: it may repeat keys with the same start, but it skips none.
 */
import type { Call } from './call.ts';
import { FirstKeys } from './first-keys.ts';
import { percentEncoded } from './parameters.ts';

export const DEFAULT_LIMIT = 1000;
export const LIMIT_MAX = 10_000;
/**
 * The maximum number of key bytes in a Link header. Even when percent-encoded, they fit into the 4 KiB that proxies
 * commonly allow for response headers.
 */
const AFTER_BYTES_MAX = 1024;
const HASH_BYTES = 16;
const HASH_KEY: Uint8Array = Buffer.from('keyval listing');

export interface KeySink {
  /** Receives one key. The bytes are valid only during the call, so copy them to retain them. */
  add(key: Uint8Array): void;
}

export interface Page {
  readonly keys: readonly Buffer[];
  readonly hasMore: boolean;
}

/** Passes every key with the request's prefix to `sink`, in any order. */
type Walk = (sink: KeySink) => Promise<void>;

/** Returns the sorted keys of the page that the request's parameters select. */
export async function findPage(call: Call, walk: Walk): Promise<Page> {
  const found = new FirstKeys(limitOf(call), await resolveAfter(call, walk));
  await walk(found);
  return found.page();
}

async function resolveAfter(call: Call, walk: Walk): Promise<Buffer | undefined> {
  const start = call.query.bytes('after');
  const hash = call.query.text('afterHash');
  if (start === undefined || hash === undefined) return start;
  let after = start;
  await walk({
    add(key) {
      if (start.equals(key.subarray(0, start.length)) && hashOf(call, key) === hash) after = Buffer.from(key);
    },
  });
  return after;
}

/** Adds the Link header for the page that follows `lastKey`. */
export function linkNextPage(call: Call, lastKey: Buffer): void {
  const { query, exchange } = call;
  const prefix = query.bytes('prefix');
  const parameters = [
    ...(prefix === undefined ? [] : [`prefix=${percentEncoded(prefix)}`]),
    `after=${percentEncoded(lastKey.subarray(0, AFTER_BYTES_MAX))}`,
    ...(lastKey.length > AFTER_BYTES_MAX ? [`afterHash=${hashOf(call, lastKey)}`] : []),
    `limit=${limitOf(call)}`,
    ...['values', 'local'].filter((name) => query.flag(name)),
  ];
  exchange.answerHeaders.push('Link', `<?${parameters.join('&')}>; rel="next"`);
}

function limitOf({ query }: Call): number {
  return query.integer('limit', LIMIT_MAX) ?? DEFAULT_LIMIT;
}

function hashOf({ node }: Call, key: Uint8Array): string {
  return Buffer.from(node.context.ports.crypto.hmac(HASH_KEY, [key])).toString('hex', 0, HASH_BYTES);
}
