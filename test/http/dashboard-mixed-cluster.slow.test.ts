/** The dashboard's routes on a current node, in a cluster whose other members run the newest release. */

import type { StatusDocument } from '../../src/documents/status-json.ts';
import { startNode } from '../../src/index.ts';
import { until } from '../../tools/until.ts';
import { library, released } from '../../tools/upgrade/versions.ts';
import { connect } from '../helpers/connect.ts';
import { httpOf, jsonWhen } from '../helpers/http.ts';
import { needs } from '../helpers/needs.ts';
import { PATIENT, SECRET } from '../ui/support/cluster.ts';
import { queueFor } from '../ui/support/locks.ts';

const PEERS = [1, 2, 3].map((host) => `127.0.0.${host}:24780`);
const CURRENT = PEERS[2] as string;

needs('git-history')(
  'a current node serves status, locks and keys over HTTP when its peers run the newest release',
  async (t) => {
    t.timeout(180_000);
    await using version = await released();
    const old = await library(version);
    const options = { logLevel: 'silent', data: 'none', new: true, partitions: 8, hotCopyMs: 60_000 } as const;
    const nodes = await Promise.all(
      PEERS.map((listen) =>
        (listen === CURRENT ? startNode : old.startNode)({ ...options, secret: SECRET, peers: PEERS, listen }),
      ),
    );
    t.teardown(async () => void (await Promise.all(nodes.map((node) => node.close()))));
    await Promise.all(nodes.map((node) => node.ready()));
    await using alice = await connect(PEERS, { ...PATIENT, secret: SECRET, name: 'alice', nearCache: true });
    await using bob = await connect(PEERS, { ...PATIENT, secret: SECRET, name: 'bob' });
    const ask = httpOf(CURRENT, { auth: `:${SECRET}` });

    const status = await jsonWhen<StatusDocument>(
      ask,
      '/status',
      ({ nodes, partitions }) => nodes.filter(({ report }) => report).length === 3 && partitions?.writable === 8,
    );
    t.deepEqual(
      status.nodes
        .filter(({ report }) => report?.counters)
        .map(({ address }) => address)
        .sort(),
      PEERS,
    );
    t.like((await ask('GET /partitions')).json, { total: 8, partitions: { length: 8 } });

    // The assertions below are about a released primary, so the key's partition is moved to one.
    const key = 'app/key';
    const primary = PEERS[0] as string;
    const { partition } = await alice.locate(key);
    await until(async () => {
      if ((await alice.locate(key)).primary === primary) return true;
      return alice
        .admin()
        .transfer(partition, primary)
        .then(
          () => false,
          () => false,
        );
    });

    const held = await alice.lock(key, { label: 'checkout' });
    const { granted } = await queueFor(bob, key);
    const lock = { key, kind: 'lock', waiterCount: 1, holders: [{ name: 'alice', token: `${held.token}` }] };
    for (const query of ['', '?search=CHECK', '?prefix=app/&search=alice'])
      t.like(await jsonWhen(ask, `/locks${query}`), { matching: 1, truncated: false, locks: [lock] }, query);
    t.like(await jsonWhen(ask, '/locks?search=nothing'), { matching: 0 });
    t.like(await jsonWhen(ask, `/locks?key=${key}`), { lock: { ...lock, waiters: [{ name: 'bob' }] } });
    t.like(await jsonWhen(ask, '/locks/graph'), {
      waits: [{ key, from: { name: 'bob' }, to: { name: 'alice' } }],
      isComplete: true,
    });
    t.like(await ask(`DELETE /locks?key=${key}&token=1`), { status: 409, json: { code: 'KV_NOT_HELD' } });
    t.like(await ask(`DELETE /locks?key=${key}&token=${held.token}`), { json: { broken: [{ name: 'alice' }] } });
    t.true((await granted).token > held.token);
    t.like(await jsonWhen(ask, `/locks?key=${key}`), { losses: [{ name: 'alice', cause: 'broken' }] });

    const details = { key, bytes: 5, revision: `${await bob.put(key, 'value')}` };
    await Promise.all(Array.from({ length: 20 }, (_, index) => bob.put(`app/sub/${index}`, 'v')));
    t.deepEqual(await jsonWhen(ask, '/kv?prefix=app/&delimiter=/&details'), [details, { prefix: 'app/sub/' }]);
    t.deepEqual(await jsonWhen(ask, `/kv?key=${key}&details&values`), { ...details, value: 'value' });
    const hot = await jsonWhen<{ keys: unknown[] }>(ask, '/hot-keys', async ({ keys }) => {
      await alice.get(key);
      return keys.length > 0;
    });
    t.like(hot, { keys: [{ key, primary }] });
  },
);
