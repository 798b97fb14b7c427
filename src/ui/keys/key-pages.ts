/** Loads one page of the key browser, and the cursors of the pages before and after it. */
import type { FolderRow, KeyDetails, KeyJson } from '../../documents/key-json.ts';
import type { Api } from '../shared/api.ts';
import { bytesToText, keyOf, textToBytes } from '../shared/bytes.ts';
import { parseQuery, withQuery } from '../shared/query.ts';
import { DELIMITERS } from './key-text.ts';

const PAGE_ROWS = 50;
/** The node shortens the keys in its cursors to the same length. */
const CURSOR_BYTES_MAX = 1024;

/** A position in a listing, in the parameters of the HTTP API. With `reverse`, the page ends before `after`. */
export type Cursor = {
  readonly after?: string | undefined;
  readonly afterHash?: string | undefined;
  readonly reverse?: boolean;
};

export interface Listing {
  readonly prefix: string;
  /** True to list all keys with the prefix instead of grouping them into folders. */
  readonly flat: boolean;
}

export interface Row {
  /** The key, or the prefix of a folder. */
  readonly name: string;
  /** Null for a folder. */
  readonly details: KeyDetails | null;
}

export interface KeyPage {
  readonly rows: readonly Row[];
  readonly previous: Cursor | null;
  readonly next: Cursor | null;
}

export function cursorOf(query: ReadonlyMap<string, string>): Cursor {
  return { after: query.get('after'), afterHash: query.get('afterHash'), reverse: query.has('reverse') };
}

export async function loadPage(api: Api, listing: Listing, cursor: Cursor, signal: AbortSignal): Promise<KeyPage> {
  const { prefix, flat } = listing;
  const query = { prefix, delimiters: !flat && DELIMITERS, details: true, limit: PAGE_ROWS, ...cursor };
  const response = await api.request(withQuery('kv', query), { signal });
  const rows = ((await response.json()) as (KeyDetails | FolderRow)[]).map(toRow);
  const onward = nextCursorOf(response);
  const back = rows[0] === undefined ? {} : { ...cursorAt(rows[0].name), reverse: !cursor.reverse };
  if (!cursor.reverse) return { rows, previous: cursor.after === undefined ? null : back, next: onward };
  // Paging backwards has reached the start, where this page may be incomplete.
  if (onward === null) return loadPage(api, listing, {}, signal);
  return { rows: rows.reverse(), previous: onward, next: back };
}

export interface DeletedPage {
  readonly rows: KeyJson<'DeletedKeys'>;
  readonly next: Cursor | null;
}

/** The node examines a limited number of versions for each request, so one page can take several. */
export async function loadDeleted(api: Api, prefix: string, cursor: Cursor, signal: AbortSignal): Promise<DeletedPage> {
  let page: DeletedPage = { rows: [], next: cursor };
  while (page.next !== null && page.rows.length < PAGE_ROWS) {
    const query = { prefix, after: page.next.after, limit: PAGE_ROWS - page.rows.length };
    const response = await api.request(withQuery('deleted-keys', query), { signal });
    page = { rows: page.rows.concat((await response.json()) as DeletedPage['rows']), next: nextCursorOf(response) };
  }
  return page;
}

function nextCursorOf({ headers }: Response): Cursor | null {
  const link = /^<(.*)>/.exec(headers.get('Link') ?? '')?.[1];
  return link === undefined ? null : cursorOf(parseQuery(link).query);
}

function toRow(row: KeyDetails | FolderRow): Row {
  if ('revision' in row) return { name: keyOf(row), details: row };
  return { name: row.prefix ?? keyOf({ key64: row.prefix64 ?? '' }), details: null };
}

/** For a shortened key whose hash matches no key, the node may repeat keys with the same start, but skips none. */
function cursorAt(name: string): Cursor {
  const bytes = textToBytes(name);
  if (bytes.length <= CURSOR_BYTES_MAX) return { after: name };
  return { after: bytesToText(bytes.subarray(0, CURSOR_BYTES_MAX)), afterHash: 'unknown' };
}
