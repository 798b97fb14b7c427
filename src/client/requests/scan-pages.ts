/**
 * Reads all scan pages of one partition, even across a failover.
 *
 * Each replica orders its keys differently, so a cursor is valid only in the epoch that issued it. If a primary rejects
 * the cursor or replies from another epoch, the scan of the partition restarts and skips the keys that it has already
 * returned. A key that exists throughout the scan is therefore returned exactly once.
 *
 * Older nodes accept a cursor from any epoch, so the client also compares the epoch of each page.
 */
import { KeyvalError } from '../../errors.ts';
import type { SeenKeys } from './seen-keys.ts';

export interface Page<Entry> {
  /** The epoch of the primary that returned this page. */
  readonly epoch: number;
  readonly entries: readonly Entry[];
  /** The cursor for the next page, valid only in the same epoch. It is 0 on the partition's last page. */
  readonly cursor: number;
}

/**
 * Yields the entries of a partition page by page. `createSeenKeys` is called only if there is more than one page.
 * @throws KeyvalError KV_MOVED if the scan must restart but has returned too many keys to filter out duplicates.
 */
export async function* pagesOf<Entry extends { readonly keyBytes: Uint8Array }>(
  partition: number,
  createSeenKeys: () => SeenKeys,
  read: (cursor: number) => Promise<Page<Entry>>,
): AsyncGenerator<readonly Entry[]> {
  let seen: SeenKeys | null = null;
  let epoch = 0;
  let hasRestarted = false;
  for (let cursor = 0; ; ) {
    const page = await pageAt(read, cursor);
    if (page === null || (cursor !== 0 && page.epoch !== epoch)) {
      if (seen?.overflowed) throw tooManySeen(partition, seen.size);
      cursor = 0;
      hasRestarted = true;
      continue;
    }
    const { entries } = page;
    const unseen = hasRestarted ? entries.filter(({ keyBytes }) => !seen?.has(keyBytes)) : entries;
    if (page.cursor !== 0) {
      seen ??= createSeenKeys();
      for (const { keyBytes } of unseen) seen.add(keyBytes);
    }
    yield unseen;
    if (page.cursor === 0) return;
    ({ epoch, cursor } = page);
  }
}

/** Reads the page at `cursor`. Returns null if the node rejects the cursor because it is from another epoch. */
async function pageAt<Entry>(
  read: (cursor: number) => Promise<Page<Entry>>,
  cursor: number,
): Promise<Page<Entry> | null> {
  try {
    return await read(cursor);
  } catch (error) {
    if (cursor !== 0 && error instanceof KeyvalError && error.code === 'KV_NOT_FOUND') return null;
    throw error;
  }
}

function tooManySeen(partition: number, seen: number): KeyvalError {
  const text = `partition ${partition} changed its primary, and the scan cannot resume after more than ${seen} keys without returning duplicates; scan again`;
  return new KeyvalError('KV_MOVED', text);
}
