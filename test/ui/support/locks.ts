/** Sets up waiting lock requests for the dashboard's tests. */

import type { Client, Lock } from '../../../src/index.ts';
import { until } from '../../../tools/until.ts';

/** Requests a held lock, and resolves once the request is queued. The request may stay pending until the client closes. */
export async function queueFor(client: Client, key: string): Promise<{ granted: Promise<Lock> }> {
  const waiters = async (): Promise<number> => (await client.admin().lock(key)).lock?.waiterCount ?? 0;
  const before = await waiters();
  const granted = client.lock(key, { waitMs: 600_000 });
  granted.catch(() => undefined);
  await until(async () => (await waiters()) > before);
  return { granted };
}
