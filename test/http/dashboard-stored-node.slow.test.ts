/** The dashboard's routes over TLS, on a node that has restarted from its SQLite store and then becomes full. */

import { readFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { join } from 'node:path';
import test from 'ava';
import type { StatusDocument } from '../../src/documents/status-json.ts';
import { Certificates } from '../../tools/certificates.ts';
import { until } from '../../tools/until.ts';
import { httpOf, jsonWhen } from '../helpers/http.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { PATIENT, SECRET } from '../ui/support/cluster.ts';
import { queueFor } from '../ui/support/locks.ts';

const MIB = 1024 * 1024;

test("the dashboard's HTTP routes work over TLS on a node that has restarted from its database, even when the node is out of memory", async (t) => {
  t.timeout(180_000);
  using certificates = new Certificates();
  const folder = folderFor(t);
  const files = { data: join(folder, 'state'), store: `sqlite:${join(folder, 'keys.sqlite')}` };
  const options = { ...certificates.options, ...files, secret: SECRET, partitions: 2, maxMemoryBytes: 16 * MIB };
  const first = await readyNode(t, options);
  {
    await using writer = await first.client(PATIENT);
    await Promise.all([writer.put('app/config', 'value'), writer.put('app/sub/key', 'v')]);
  }
  await first.close();

  const node = await readyNode(t, options);
  await using holder = await node.client(PATIENT);
  await using waiter = await node.client(PATIENT);
  const agent = new Agent({ ca: readFileSync(certificates.options.tlsCa), keepAlive: true });
  t.teardown(() => agent.destroy());
  const ask = httpOf(node.address, { auth: `:${SECRET}`, protocol: 'https:', agent });
  const statusWhen = (holds: (status: StatusDocument) => boolean) => jsonWhen(ask, '/status', holds);
  const listing = '/kv?prefix=app/&delimiter=/&details';
  const rows = [
    { key: 'app/config', bytes: 5, revision: `${(await waiter.getEntry('app/config'))?.revision}` },
    { prefix: 'app/sub/' },
  ];

  const restarted = await statusWhen(({ partitions }) => partitions?.writable === 2);
  t.like(restarted, { nodes: [{ report: { keys: 2, store: { failure: null } } }] });
  t.false(restarted.warnings.some(({ code }) => code === 'no-store'));
  t.deepEqual(await jsonWhen(ask, listing), rows);
  const { token } = await holder.lock('job');
  await queueFor(waiter, 'job');

  // The size adapts to the free memory, because a rejected large value does not make the node full.
  let [count, bytes] = [1000, MIB / 2];
  const isFull = ({ warnings }: StatusDocument): boolean => warnings.some(({ code }) => code === 'memory-full');
  const full = await jsonWhen(ask, '/status', async (status: StatusDocument) => {
    if (isFull(status)) return true;
    const isStored = (await ask(`PUT /kv/fill/${count++}`, Buffer.alloc(bytes))).status === 200;
    bytes = isStored ? Math.min(2 * bytes, MIB / 2) : Math.ceil(bytes / 4);
    return false;
  });
  t.not(full.health.level, 'healthy');
  t.false(full.warnings.some(({ code, message }) => code === 'writes-rejected' && message.includes('--max-memory')));
  t.regex(`${full.warnings.find(({ code }) => code === 'memory-full')?.action}`, /^Delete keys/);
  const rejected = await ask('PUT /kv/large', Buffer.alloc(2 * MIB));
  t.like(rejected, { status: 429, json: { code: 'KV_OUT_OF_MEMORY', outcome: 'not-done' } });
  t.regex(rejected.json.message, /delete keys or raise --max-memory/);

  t.like(await jsonWhen(ask, '/partitions'), { total: 2 });
  t.deepEqual(await jsonWhen(ask, listing), rows);
  t.like(await jsonWhen(ask, '/locks?search=JOB'), { locks: [{ key: 'job' }] });
  t.like(await jsonWhen(ask, '/locks?key=job'), { lock: { waiterCount: 1 } });
  t.like(await jsonWhen(ask, '/locks/graph'), { waitCount: 1 });
  t.like(await ask(`DELETE /locks?key=job&token=${token}`), { status: 200, json: { broken: { length: 1 } } });
  t.like(await jsonWhen(ask, '/hot-keys'), { unreachable: { length: 0 } });

  for (const { key, revision } of await jsonWhen<Record<string, string>[]>(ask, '/kv?prefix=fill/&details&limit=16'))
    t.is((await ask(`DELETE /kv?key=${key}`, '', { 'if-match': `"${revision}"` })).status, 200);
  await statusWhen((status) => !isFull(status));
  await until(async () => (await ask('PUT /kv/large', Buffer.alloc(2 * MIB))).status === 200);
});
