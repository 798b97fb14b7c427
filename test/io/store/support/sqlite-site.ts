/** An empty SQLite database for one test. */
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import type { ExecutionContext } from 'ava';
import { folderOf, type Site } from './stores.ts';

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
