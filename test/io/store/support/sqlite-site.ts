/** An empty SQLite database for one test. */

import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import type { ExecutionContext } from 'ava';
import { openStoreReader } from '../../../../src/io/store/store-reader.ts';
import { copyIn, folderOf, type Site } from './stores.ts';

export type SqliteSite = Site & { readonly path: string };

export function sqliteSiteOf(t: ExecutionContext): SqliteSite {
  const folder = folderOf(t);
  const path = join(folder, 'keys.db');
  const sql = async (text: string): Promise<string[]> => {
    using database = new DatabaseSync(path, { timeout: 30_000 });
    return database
      .prepare(text)
      .all()
      .map((row) => String(Object.values(row)[0]));
  };
  return { url: `sqlite:${path}`, folder, path, sql };
}

export async function formatOf(site: SqliteSite): Promise<string> {
  return (await site.sql('SELECT format FROM keyval_store')).join();
}

export function keysInTables(site: SqliteSite): Promise<string[]> {
  return site.sql('SELECT CAST(key AS text) FROM keyval_keys');
}

/** Reads partition 0 as `keyval backup --store` does. */
export async function readOffline({ url }: SqliteSite): ReturnType<typeof copyIn> {
  const reader = await openStoreReader(url);
  return copyIn(reader).finally(() => reader.close());
}
