/** Reads one Redis value with several commands, each of which has a reply of bounded size. */
import { COLLECTION_BYTES_MAX, type CollectionType, type Element, elementBytesOf } from '../../../base/packed.ts';
import { DISCARDED, type RedisClient, type RedisReply } from '../../../io/net/redis-client.ts';
import { VALUE_BYTES_MAX } from '../../../protocol/limits.ts';

export const PAGE_COMMANDS = {
  string: 'GETRANGE',
  hash: 'HSCAN',
  list: 'LRANGE',
  set: 'SSCAN',
  zset: 'ZSCAN',
} as const;
/** What the protocol adds to each string of a reply, at most. */
const FRAMING_BYTES = 12;
const GROWTH_MAX = 4;

export interface Paged {
  /** What a single command would have returned, or DISCARDED if the value is too large for keyval. */
  readonly reply: RedisReply | undefined;
  readonly pages: number;
}

/**
 * Returns how many entries to request next, after a request for `count` returned `items` with `width` for each entry.
 */
export function nextCount(count: number, items: readonly string[], pageBytes: number, width = 1): number {
  if (items.length === 0) return count;
  const bytes = items.reduce((sum, { length }) => sum + length + FRAMING_BYTES, 0);
  return Math.max(1, Math.min(count * GROWTH_MAX, Math.floor((pageBytes * items.length) / width / bytes)));
}

export async function readStringPages(redis: RedisClient, key: string, pageBytes: number): Promise<Paged> {
  const chunks: Buffer[] = [];
  for (let start = 0; start <= VALUE_BYTES_MAX; start += pageBytes) {
    const [reply] = await redis.send([[PAGE_COMMANDS.string, key, `${start}`, `${start + pageBytes - 1}`]]);
    if (!(reply instanceof Buffer)) return { reply, pages: chunks.length };
    chunks.push(reply);
    if (reply.length < pageBytes) return { reply: Buffer.concat(chunks), pages: chunks.length };
  }
  return { reply: DISCARDED, pages: chunks.length };
}

/** Reads a collection in pages. The first has `count` elements, and later ones aim at a size of `pageBytes`. */
export async function readCollectionPages(
  redis: RedisClient,
  key: string,
  type: CollectionType,
  pageBytes: number,
  count = 1,
): Promise<Paged> {
  const width = type === 'list' || type === 'set' ? 1 : 2;
  const seen = new Set<string>();
  const all: string[] = [];
  for (let cursor = '0', total = 0, pages = 1; ; pages += 1) {
    const end = Number(cursor) + count;
    const extent = type === 'list' ? [`${end - 1}`] : ['COUNT', `${count}`];
    const [reply] = await redis.send([[PAGE_COMMANDS[type], key, cursor, ...extent]]);
    if (!Array.isArray(reply)) return { reply, pages };
    const items = (type === 'list' ? reply : reply[1]) as string[];
    for (const [index, element] of elementsOf(type, items).entries()) {
      if (seen.has(element.member)) continue;
      if (type !== 'list') seen.add(element.member);
      total += elementBytesOf(type, element);
      for (const item of items.slice(index * width, (index + 1) * width)) all.push(item);
    }
    if (total > COLLECTION_BYTES_MAX) return { reply: DISCARDED, pages };
    cursor = String(type === 'list' ? end : reply[0]);
    if (type === 'list' ? items.length < count : cursor === '0') return { reply: all, pages };
    count = nextCount(count, items, pageBytes, width);
  }
}

export function elementsOf(type: CollectionType, items: readonly string[]): Element[] {
  if (type === 'list' || type === 'set') return items.map((member) => ({ member }));
  return Array.from({ length: items.length / 2 }, (_, index) => {
    const [member, value] = [items[2 * index], items[2 * index + 1]] as [string, string];
    return type === 'hash' ? { member, value } : { member, score: Number(value.replace('inf', 'Infinity')) };
  });
}
