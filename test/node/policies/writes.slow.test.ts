/** Tests that every write in the operation table obeys a quota and leaves a history, also as a session's first write. */
import test from 'ava';
import { putRows } from '../../../src/client/bulk/put-rows.ts';
import type { Client } from '../../../src/client.ts';
import { operations } from '../../../src/protocol/operations.ts';
import { PutMode } from '../../../src/protocol/put-rows-codec.ts';
import { wireRows } from '../../helpers/bodies.ts';
import { HOUR_MS, MIB } from '../eviction/support.ts';
import { scenario } from '../support/stored-cluster.ts';
import { fillQuota, OVER_QUOTA, savedValues } from './support.ts';

const LONG = '1'.repeat(200);
const KEY = '{t}/k';

interface Write {
  readonly opcode: string;
  readonly variant?: string;
  /** False if the write needs no memory for a missing key. */
  readonly creates?: false;
  /** The key that the write changes, if it is not the one that it is given. */
  readonly isOfLimiter?: true;
  send(kv: Client, key: string): Promise<unknown>;
}

const WRITES: readonly Write[] = [
  { opcode: 'PUTK', send: (kv, key) => kv.put(key, LONG) },
  { opcode: 'PUTK', variant: ' with an upload', send: (kv, key) => kv.put(key, 'v'.repeat(200_000)) },
  { opcode: 'CASK', send: async (kv, key) => kv.cas(key, (await kv.getEntry(key))?.revision ?? 0n, LONG) },
  {
    opcode: 'PUTS',
    send: (kv, key) => putRows(kv.dispatcher, wireRows([[key, LONG]]), PutMode.overwrite, kv.timeoutMs),
  },
  { opcode: 'DELK', creates: false, send: (kv, key) => kv.delete(key) },
  { opcode: 'TTLK', creates: false, send: (kv, key) => kv.expire(key, HOUR_MS) },
  { opcode: 'INCR', send: (kv, key) => kv.incr(key) },
  { opcode: 'ATOM', send: (kv, key) => kv.atomic([{ put: key, value: LONG }]) },
  { opcode: 'ATOM', variant: ' with an increment', send: (kv, key) => kv.atomic([{ incr: key }]) },
  { opcode: 'ATOM', variant: ' with a delete', creates: false, send: (kv, key) => kv.atomic([{ delete: key }]) },
  { opcode: 'ULKK', send: async (kv, key) => (await kv.lock(key)).release({ value: LONG }) },
  { opcode: 'PUTK', variant: ' with a fence', send: async (kv, key) => (await kv.lock(key)).put(LONG) },
  {
    opcode: 'RATE',
    isOfLimiter: true,
    send: (kv, key) => kv.rateLimiter(key, { algorithm: 'token-bucket', limit: 1, windowMs: HOUR_MS }).consume('a'),
  },
  {
    opcode: 'RSRV',
    isOfLimiter: true,
    send: (kv, key) => kv.rateLimiter(key, { limit: 1, windowMs: HOUR_MS }).reserve('a'),
  },
];

test('every request type that can change a key has a case in this file', (t) => {
  const writes = operations.filter(({ writesKey }) => writesKey !== 'never').map(({ name }) => name);
  t.deepEqual([...new Set(WRITES.map(({ opcode }) => opcode))].sort(), writes.sort());
});

for (const { opcode, variant = '', creates = true, isOfLimiter, send } of WRITES) {
  for (const isFirst of [false, true]) {
    const name = `${opcode}${variant}${isFirst ? " as a session's first write" : ''}`;

    scenario(`at a full quota, ${name} ${creates ? 'is rejected' : 'passes'}`, {}, async (t, c) => {
      await c.client.admin().setPolicy('{t}/', { quotaBytes: MIB });
      if (!creates) await c.client.put(KEY, '7');
      await fillQuota(c, '{t}/');
      const sent = send(isFirst ? c.sim.addClient().client : c.client, creates ? `${KEY}/missing` : KEY);
      await (creates ? t.throwsAsync(sent, OVER_QUOTA) : t.notThrowsAsync(sent));
      await send(c.client, 'elsewhere');
    });

    scenario(`${name} ${isOfLimiter ? 'leaves no record' : 'saves the previous value'}`, {}, async (t, c) => {
      await c.client.put(KEY, '7');
      await c.client.admin().setPolicy('{t}/', { history: 5 });
      await send(isFirst ? c.sim.addClient().client : c.client, KEY);
      t.deepEqual(await savedValues(c.client, KEY), isOfLimiter ? [] : ['7']);
      const records = Object.keys(await c.content()).filter((key) => key.startsWith('.keyval-history/'));
      t.is(records.length, isOfLimiter ? 0 : 1);
    });
  }
}
