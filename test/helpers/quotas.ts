/** Starts a node whose prefixes have quotas, and fills them. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { Client } from '../../src/index.ts';
import { connect } from './connect.ts';
import { readyNode } from './node.ts';
import { folderFor } from './notes.ts';
import { PASSWORD, usersText } from './users.ts';

export const MIB: number = 2 ** 20;
/** What a key of `fillQuota` costs, which is a hundredth of a MiB, rounded up. */
export const KEY_COST = 10_486;

/** Writes keys without a TTL that take `percent` of a quota of 1 MiB. */
export async function fillQuota(kv: Client, prefix: string, percent: number): Promise<void> {
  for (let index = 0; index < percent; index++) {
    const key = `${prefix}${index}`;
    await kv.put(key, 'x'.repeat(KEY_COST - 64 - Buffer.byteLength(key)));
  }
}

/**
 * Starts a node on which `shop/` uses 50 % of its quota, `secret/` 90 % and the empty prefix nothing. Returns a client of
 * the user `ops`, who may do everything. The user `shop` may read `shop/`, `scraper` the index of schedules, and `guest`
 * nothing.
 */
export async function nodeWithQuotas(t: ExecutionContext): Promise<{ address: string; kv: Client }> {
  t.timeout(120_000);
  const users = join(folderFor(t), 'users.json');
  const entries = [
    { name: 'ops', read: [''], write: [''], admin: [''] },
    { name: 'shop', read: ['shop/'] },
    { name: 'scraper', read: ['.schedules/'] },
    { name: 'guest' },
  ];
  writeFileSync(users, usersText(entries));
  const { address } = await readyNode(t, { users, secret: 'the secret of the quota tests', partitions: 4 });
  const kv = await connect(address, { user: 'ops', password: PASSWORD });
  t.teardown(() => kv.close());
  for (const prefix of ['shop/', 'secret/']) await kv.admin().setPolicy(prefix, { quotaBytes: MIB });
  await kv.admin().setPolicy('', { quotaBytes: 8 * MIB });
  await fillQuota(kv, 'shop/', 50);
  await fillQuota(kv, 'secret/', 90);
  return { address, kv };
}

export function loginAs(user: string): Record<string, string> {
  return { authorization: `Basic ${Buffer.from(`${user}:${PASSWORD}`).toString('base64')}` };
}
