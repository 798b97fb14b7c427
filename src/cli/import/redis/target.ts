/** Checks the cluster that receives an import from Redis. */

import { DATABASE_PREFIXES } from '../../../base/redis-databases.ts';
import { KeyvalError } from '../../../errors.ts';
import type { LoaderOptions } from '../../bulk/attempts.ts';
import type { BytesClient } from '../../shared/connection.ts';

/** The keys before and after those of the numbered databases. */
const DATABASE_0_RANGES = [{ to: 'redis/{db' }, { from: 'redis/{dc' }] as const;

/** Warns if the database has keys already. */
export async function checkTarget(
  client: BytesClient,
  database: number,
  options: LoaderOptions,
  warn: (text: string) => void,
): Promise<void> {
  const name = `keyval's database ${database}`;
  try {
    if (await hasKeys(client, database, options))
      warn(`${name} already has keys; the import overwrites those with the same names, and leaves the others`);
  } catch (error) {
    if (options.signal.aborted) return;
    if (!(error instanceof KeyvalError)) throw error;
    // An import needs no permission to read, and its writes are retried through an outage.
    if (error.code !== 'KV_FORBIDDEN') warn(`cannot check whether ${name} is empty: ${error.message}`);
  }
}

async function hasKeys(client: BytesClient, database: number, { timeoutMs, signal }: LoaderOptions): Promise<boolean> {
  for (const range of database === 0 ? DATABASE_0_RANGES : [{ prefix: DATABASE_PREFIXES[database] as string }])
    for await (const _ of client.range({ ...range, limit: 1, values: false, timeoutMs, signal })) return true;
  return false;
}
