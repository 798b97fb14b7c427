/**
 * PostgreSQL rows that reject writes with an outdated fencing token. See docs/guide/fencing.md.
 * Needs Node.js 26 or newer.
 */
import type { Client, Fence } from 'keyval';

/** A single `pg` connection: a `Client`, or the result of `pool.connect()`. */
export interface Connection {
  query(text: string, values?: unknown[]): Promise<{ readonly rows: Record<string, unknown>[] }>;
}

export class LateWriteError extends Error {}

export const tables: readonly string[] = [
  'CREATE TABLE invoice (id text PRIMARY KEY, state text NOT NULL, fence numeric(20) NOT NULL DEFAULT 0)',
  'CREATE TABLE fence (lock text PRIMARY KEY, token numeric(20) NOT NULL)',
];

/**
 * Updates a single row, which stores the fencing token of its last writer.
 * @throws LateWriteError if a later lock holder has written the row, or if the row does not exist.
 */
export async function setState(db: Connection, { token }: Fence, id: string, state: string): Promise<void> {
  const { rows } = await db.query(
    'UPDATE invoice SET state = $2, fence = $3 WHERE id = $1 AND fence <= $3 RETURNING id',
    [id, state, String(token)],
  );
  if (rows.length === 0) throw new LateWriteError(`invoice ${id} does not exist, or token ${token} is outdated`);
}

/**
 * Runs `work` in a transaction that first records the fencing token in the lock's row of the `fence` table. PostgreSQL
 * locks that row until the transaction ends, so `work` can safely access any data that the lock protects.
 * @throws LateWriteError if a later lock holder has already recorded its token.
 */
export async function fenced<T>(db: Connection, { key, token }: Fence, work: () => Promise<T>): Promise<T> {
  await db.query('BEGIN');
  try {
    const { rows } = await db.query(
      `INSERT INTO fence AS seen (lock, token) VALUES ($1, $2)
       ON CONFLICT (lock) DO UPDATE SET token = excluded.token WHERE seen.token <= excluded.token RETURNING token`,
      [key, String(token)],
    );
    if (rows.length === 0) throw new LateWriteError(`token ${token} for lock ${key} is outdated`);
    const result = await work();
    await db.query('COMMIT');
    return result;
  } catch (error) {
    await db.query('ROLLBACK').catch(() => undefined); // PostgreSQL rolls back by itself if the connection broke.
    throw error;
  }
}

/** Marks all open invoices as paid and returns their count. The read and the writes share one fenced transaction. */
export async function payOpenInvoices(kv: Client, db: Connection): Promise<number> {
  return kv.lock('invoices', (lock) =>
    fenced(db, lock, async () => {
      const { rows } = await db.query("SELECT id FROM invoice WHERE state = 'open'");
      for (const { id } of rows) {
        lock.signal.throwIfAborted(); // Stop early if the lock has been lost.
        await db.query("UPDATE invoice SET state = 'paid' WHERE id = $1", [id]);
      }
      return rows.length;
    }),
  );
}
