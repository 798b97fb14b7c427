/**
 * Groups the keys of a listing into folders, for `?delimiter` and `?delimiters`. After the first key of a folder, the
 * listing seeks to the folder's end in the ordered index, so the cost of a page depends on its rows and not on the keys
 * inside its folders.
 *
 * A folder is represented by its prefix, which ends with a delimiter. No listed key can look the same, because a key
 * with a delimiter after the listing's prefix belongs to a folder.
 *
 * Seeking needs no index of folders and no frame of its own, but can cost one round trip per folder.
 */
import { writePrefixEnd } from '../base/byte-order.ts';
import { startsWith } from '../base/bytes.ts';
import { type KeySpan, spanAfter } from '../client/requests/key-span.ts';
import { usage } from '../errors.ts';
import { type Call, yieldTurn } from './call.ts';
import { intersect, type Page, PageBuilder, type ReadPage } from './paging.ts';
import type { Parameters } from './parameters.ts';

const DELIMITER_BYTES_MAX = 16;
/** The number of keys in the first read. Later reads adapt to the number of rows that the previous one produced. */
const FIRST_READ_KEYS = 16;
/** A page ends early after this long, because each folder may take another read. */
const PAGE_MS_MAX = 3000;

/**
 * Returns the delimiters of a listing: all of `?delimiter`, each byte of `?delimiters`, or none.
 * @throws KeyvalError KV_USAGE if both are given, or if the parameter is empty or too long.
 */
export function delimitersOf(query: Parameters): Buffer[] {
  const [one, several] = [query.bytes('delimiter'), query.bytes('delimiters')];
  if (one && several) throw usage('specify delimiter or delimiters, not both');
  const bytes = one ?? several;
  if (bytes === undefined) return [];
  if (bytes.length === 0 || bytes.length > DELIMITER_BYTES_MAX)
    throw usage(`${one ? 'delimiter' : 'delimiters'} must have 1 to ${DELIMITER_BYTES_MAX} bytes, got ${bytes.length}`);
  return one ? [one] : Array.from(bytes, (byte) => Buffer.of(byte));
}

export class Folders {
  readonly #call: Call;
  readonly #delimiters: readonly Buffer[];

  constructor(call: Call, delimiters: readonly Buffer[]) {
    this.#call = call;
    this.#delimiters = delimiters;
  }

  /** Returns the prefix of the folder that contains `key`, or null if the key is listed itself. */
  folderOf(key: Buffer): Buffer | null {
    const prefix = this.#call.key;
    if (!startsWith(key, prefix)) return null;
    let folder: Buffer | null = null;
    for (const delimiter of this.#delimiters) {
      const at: number = (folder ?? key).indexOf(delimiter, prefix.length);
      if (at >= 0) folder = key.subarray(0, at + delimiter.length);
    }
    return folder;
  }

  /** Returns the part of a span that follows a key and its entire folder, or null if that part is empty. */
  spanAfter(span: KeySpan, key: Buffer): KeySpan | null {
    const folder = this.folderOf(key);
    if (folder === null || span.reverse) return intersect(span, spanAfter(span, folder ?? key));
    const end = new Uint8Array(folder.length);
    const length = writePrefixEnd(folder, 0, folder.length, end);
    return length === 0 ? null : intersect(span, { ...span, from: end.subarray(0, length) });
  }

  /** Returns a page with the first keys and folders of a span. `readKeys` reads the keys without grouping them. */
  async read(span: KeySpan, limit: number, readKeys: ReadPage): Promise<Page> {
    const { clock } = this.#call.node.context.ports;
    const deadlineMs = clock.monotonicMs() + PAGE_MS_MAX;
    const page = new PageBuilder(limit);
    let wanted = FIRST_READ_KEYS;
    for (let unread: KeySpan | null = span; unread !== null;) {
      const rowsBefore = page.keys.length;
      if (rowsBefore > 0 && clock.monotonicMs() > deadlineMs) return { keys: page.keys, hasMore: true };
      const { keys, hasMore } = await readKeys(unread, Math.min(wanted, limit + 1 - rowsBefore));
      for (const key of keys) {
        const row = this.folderOf(key) ?? key;
        if (!page.keys.at(-1)?.equals(row) && !page.add(row)) return page;
      }
      unread = hasMore ? this.spanAfter(unread, keys.at(-1) as Buffer) : null;
      wanted = 4 * (page.keys.length - rowsBefore);
      await yieldTurn(this.#call);
    }
    return page;
  }
}
