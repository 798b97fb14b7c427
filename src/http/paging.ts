/**
 * Implements pagination for key listings, with a Link header that points to the next page.
 *
 * A key can be too long for a URL. In that case the link contains only the start of the key, in `after`, and a hash of
 * the complete key, in `afterHash`. The next request finds the key by that hash. If the key has been deleted, the
 * listing resumes after the shortened key: it may repeat keys with the same start, but it skips none.
 */
import { compareKeys, writePrefixEnd } from '../base/byte-order.ts';
import { type KeySpan, spanAfter, spanOf } from '../client/requests/key-span.ts';
import { usage } from '../errors.ts';
import { KEY_BYTES_MAX } from '../protocol/limits.ts';
import type { Call } from './call.ts';
import { percentEncoded } from './parameters.ts';

export const DEFAULT_LIMIT = 1000;
export const LIMIT_MAX = 10_000;
/** The maximum total size of the keys on one page. */
const PAGE_BYTES_MAX: number = 1024 * 1024;
/**
 * The maximum number of key bytes in a Link header. Even when percent-encoded, they fit into the 4 KiB that proxies
 * commonly allow for response headers.
 */
const AFTER_BYTES_MAX = 1024;
const HASH_BYTES = 16;
const HASH_KEY: Uint8Array = Buffer.from('keyval listing');

export interface Page {
  readonly keys: readonly Buffer[];
  readonly hasMore: boolean;
}

/** Collects the keys of a page, which must arrive in order. */
export class PageBuilder implements Page {
  readonly keys: Buffer[] = [];
  hasMore = false;
  readonly #limit: number;
  #bytes = 0;

  constructor(limit: number) {
    this.#limit = limit;
  }

  /** Copies a key to the page. Returns false if the page is full, in which case the key belongs to the next one. */
  add(key: Uint8Array): boolean {
    this.#bytes += key.length;
    this.hasMore = this.keys.length === this.#limit || this.#bytes > PAGE_BYTES_MAX;
    if (!this.hasMore) this.keys.push(Buffer.from(key));
    return !this.hasMore;
  }
}

/** Returns a page with up to `limit` of the first keys of a span. */
export type ReadPage = (span: KeySpan, limit: number) => Promise<Page>;

/** Returns the part of a span that follows a row of a listing, or null if that part is empty. */
type SpanAfterRow = (span: KeySpan, row: Buffer) => KeySpan | null;

const spanAfterKey: SpanAfterRow = (span, key) => intersect(span, spanAfter(span, key));

/**
 * Returns the page that the request's parameters select from an ordered source.
 * @throws KeyvalError KV_USAGE if `from` is greater than `to`.
 */
export async function readPage(call: Call, read: ReadPage, after: SpanAfterRow = spanAfterKey): Promise<Page> {
  const { query, key: prefix } = call;
  const limit = limitOf(call);
  const all = spanOf({ prefix, from: query.bytes('from'), to: query.bytes('to'), reverse: query.flag('reverse') });
  const span = all && (await resume(call, all, read, after));
  return span === null ? { keys: [], hasMore: false } : read(span, limit);
}

/** Returns the part of a span that follows the previous page, or null if that part is empty. */
async function resume(call: Call, span: KeySpan, read: ReadPage, after: SpanAfterRow): Promise<KeySpan | null> {
  const start = call.query.bytes('after');
  const hash = call.query.text('afterHash');
  if (start === undefined || start.length === 0) return span;
  if (start.length > KEY_BYTES_MAX) throw usage(`after must have at most ${KEY_BYTES_MAX} bytes, got ${start.length}`);
  if (hash === undefined) return after(span, start);
  const end = new Uint8Array(start.length);
  const sameStart = { ...span, from: start, to: end.subarray(0, writePrefixEnd(start, 0, start.length, end)) };
  for (let unread = intersect(span, sameStart); unread !== null;) {
    const { keys, hasMore } = await read(unread, DEFAULT_LIMIT);
    const found = keys.find((key) => hashOf(call, key) === hash);
    if (found !== undefined) return after(span, found);
    unread = hasMore ? after(unread, keys.at(-1) as Buffer) : null;
  }
  return intersect(span, span.reverse ? { ...span, to: sameStart.to } : spanAfter(span, start));
}

/** Returns `span` restricted to the bounds of `other`, or null if no key is within both. */
export function intersect(span: KeySpan, other: KeySpan): KeySpan | null {
  const from = compareKeys(other.from, span.from) > 0 ? other.from : span.from;
  const to = other.to.length > 0 && (span.to.length === 0 || compareKeys(other.to, span.to) < 0) ? other.to : span.to;
  return to.length > 0 && compareKeys(from, to) >= 0 ? null : { ...span, from, to };
}

/** Adds the Link header for the page that follows `lastKey`. */
export function linkNextPage(call: Call, lastKey: Buffer): void {
  const { query, exchange } = call;
  const parameters = [
    ...['prefix', 'from', 'to', 'delimiter', 'delimiters'].flatMap((name) => {
      const bytes = query.bytes(name);
      return bytes === undefined ? [] : [`${name}=${percentEncoded(bytes)}`];
    }),
    `after=${percentEncoded(lastKey.subarray(0, AFTER_BYTES_MAX))}`,
    ...(lastKey.length > AFTER_BYTES_MAX ? [`afterHash=${hashOf(call, lastKey)}`] : []),
    `limit=${limitOf(call)}`,
    ...['reverse', 'values', 'details', 'local'].filter((name) => query.flag(name)),
  ];
  exchange.responseHeaders.push('Link', `<?${parameters.join('&')}>; rel="next"`);
}

export function limitOf({ query }: Call): number {
  return query.integer('limit', LIMIT_MAX) ?? DEFAULT_LIMIT;
}

function hashOf({ node }: Call, key: Uint8Array): string {
  return Buffer.from(node.context.ports.crypto.hmac(HASH_KEY, [key])).toString('hex', 0, HASH_BYTES);
}

/** Selects the smallest keys, in byte order, from an unsorted stream of any length, using bounded memory. */
export class FirstKeys {
  readonly #limit: number;
  readonly #after: string;
  /** The candidate keys as latin1 strings (one character per byte), because strings compare faster than Buffers. */
  readonly #keys: string[] = [];
  #bytes = 0;
  /** The smallest key that did not fit on the page, or null if all keys have fit so far. */
  #firstExcluded: string | null = null;

  constructor(limit: number, after: Buffer | undefined) {
    this.#limit = limit;
    this.#after = after?.toString('latin1') ?? '';
  }

  add(bytes: Uint8Array): void {
    const key = Buffer.from(bytes).toString('latin1');
    if (key <= this.#after || (this.#firstExcluded !== null && key >= this.#firstExcluded)) return;
    this.#bytes += key.length;
    if (this.#keys.push(key) > 2 * this.#limit || this.#bytes > 2 * PAGE_BYTES_MAX) this.#trim();
  }

  #trim(): void {
    this.#keys.sort();
    while (this.#keys.length > this.#limit || this.#bytes > PAGE_BYTES_MAX) {
      this.#firstExcluded = this.#keys.pop() as string;
      this.#bytes -= this.#firstExcluded.length;
    }
  }

  page(): Page {
    this.#trim();
    // Remove duplicates: a key that was deleted and recreated during the scan may have been added twice.
    return {
      keys: [...new Set(this.#keys)].map((key) => Buffer.from(key, 'latin1')),
      hasMore: this.#firstExcluded !== null,
    };
  }
}
