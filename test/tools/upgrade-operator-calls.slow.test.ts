/** Tests WebSocket, `locate`, `deleteMany`, the audit trail and the reports beside released nodes. Uses port 29960. */
import { startNode } from '../../src/index.ts';
import { until } from '../../tools/until.ts';
import { library, released } from '../../tools/upgrade/versions.ts';
import { connect, PATIENT } from '../helpers/connect.ts';
import { httpOf } from '../helpers/http.ts';
import { needs } from '../helpers/needs.ts';
import { keyval } from '../helpers/processes.ts';

const SECRET = 'a6f1c09be27d4c58b3e19d70f4a2c8e5';

needs('git-history').serial('a WebSocket client reaches released nodes through a current node', async (t) => {
  await using version = await released();
  const old = await library(version);
  const peers = [1, 2, 3].map((host) => `127.0.0.${host}:29960`);
  const options = { logLevel: 'silent', data: 'none', new: true, partitions: 8, secret: SECRET, peers } as const;
  const nodes = await Promise.all(
    peers.map((listen, index) => (index < 2 ? old.startNode : startNode)({ ...options, listen })),
  );
  t.teardown(async () => void (await Promise.all(nodes.map((node) => node.close()))));
  await Promise.all(nodes.map((node) => node.ready()));
  await using oldClient = await old.connect(peers, { ...PATIENT, secret: SECRET });
  await using kv = await connect(`ws://${peers[2]}`, { secret: SECRET });
  for (let index = 0; index < 24; index += 1) {
    const lock = await kv.lock(`key/${index}`);
    await kv.put(lock.key, 'v', { fence: lock });
    t.is(await oldClient.tryLock(lock.key), null);
    t.is(await oldClient.get(lock.key), 'v');
  }
  t.true((await kv.status()).nodes.every((node) => node.state === 'up'));
});

// The first node bootstraps the cluster, so in the mixed cluster an older node bootstraps it with a newer one.
for (const [name, oldNodes] of [
  ['released', 3],
  ['mixed', 2],
] as const) {
  needs('git-history').serial(
    `old and new clients work with a ${name}-version cluster that requires a secret`,
    async (t) => {
      await using version = await released();
      const old = await library(version);
      const peers = [1, 2, 3].map((host) => `127.0.0.${host}:29960`);
      const options = { logLevel: 'silent', data: 'none', new: true, partitions: 8, secret: SECRET, peers } as const;
      const nodes = await Promise.all(
        peers.map((listen, index) => (index < oldNodes ? old.startNode : startNode)({ ...options, listen })),
      );
      t.teardown(async () => void (await Promise.all(nodes.map((node) => node.close()))));
      await Promise.all(nodes.map((node) => node.ready()));
      await using oldClient = await old.connect(peers, { ...PATIENT, secret: SECRET });
      await using kv = await connect(peers, { secret: SECRET });
      t.is((await oldClient.ping()).length, 3);
      await oldClient.put('123456789', 'v');
      await until(async () =>
        (await kv.admin().views()).every((view) => 'answer' in view && view.answer.cluster?.partitions.ok === 8),
      );

      const { partition, primary, replicas } = await kv.locate('123456789');
      const counted = (await kv.status()).nodes.find((node) => node.state === 'up' && node.keys === 1);
      t.deepEqual([partition, primary, [...replicas].sort()], [6, counted?.endpoint, peers]);
      t.deepEqual(await kv.deleteMany(['123456789', 'absent']), [true, false]);

      const run = (...args: string[]): ReturnType<typeof keyval> =>
        keyval(t, `keyval://:${SECRET}@${peers.join()}`, args);
      const [ping, ...others] = await Promise.all([
        run('ping', '--output', 'json'),
        run('status'),
        run('cluster'),
        run('check'),
      ]);
      t.deepEqual(
        others.map(({ code }) => code),
        [0, 0, 0],
      );
      const input = '{"key":"n/1","value":1.50,"ttlMs":3600000}';
      t.is((await keyval(t, `keyval://:${SECRET}@${peers.join()}`, ['import', '-'], { input })).code, 0);
      t.is(await kv.get('n/1'), '1.50');
      t.regex((await run('ttl', 'n/1')).stdout, /^\d+ms\n$/);
      t.is((await run('del', '--prefix', 'n/')).stdout, 'deleted 1 key\n');
      t.is(JSON.parse(ping.stdout).nodes.filter((node: object) => 'commander' in node).length, 3);
    },
  );
}

needs('git-history').serial('the audit trail and the reports work next to a released node', async (t) => {
  await using version = await released();
  const old = await library(version);
  const peers = ['127.0.0.1:29960', '127.0.0.2:29960'] as const;
  const options = { logLevel: 'silent', data: 'none', new: true, partitions: 8, secret: SECRET, peers } as const;
  const nodes = await Promise.all([
    old.startNode({ ...options, listen: peers[0] }),
    startNode({ ...options, listen: peers[1] }),
  ]);
  t.teardown(async () => void (await Promise.all(nodes.map((node) => node.close()))));
  await Promise.all(nodes.map((node) => node.ready()));
  await using operator = await connect(peers, { secret: SECRET });
  await until(
    async () => {
      if ((await operator.admin().partitions())[0]?.primary === peers[0]) return true;
      await operator
        .admin()
        .transfer(0, peers[0])
        .catch(() => undefined);
      return false;
    },
    { goal: 'the old node is a primary', timeoutMs: 30_000 },
  );
  const ask = httpOf(peers[1], { auth: `:${SECRET}` });
  t.like((await ask('GET /usage')).json, { complete: true });

  const targets: unknown[] = [];
  nodes[1].log.write = (_, event, { target }) => event === 'audit' && targets.push(target);

  for (const [name, open] of Object.entries({ old: old.connect, new: connect }))
    for (const entry of peers) {
      await using kv = await open(entry, { ...PATIENT, secret: SECRET, directRouting: false });
      const prefix = `${name}/${entry}/`;
      await Promise.all(Array.from({ length: 16 }, (_, index) => kv.put(`${prefix}${index}`, 'v')));
      t.is(await kv.deletePrefix(prefix), 16);
      t.deepEqual(
        (await kv.connections()).map(({ connections }) => connections.length > 0),
        [true, true],
      );
    }
  t.deepEqual(targets, [`old/${peers[1]}/`, `new/${peers[1]}/`]);

  t.like(await ask('GET /top'), { status: 200, json: { missing: [] } });
});
