/** R25 over real sockets: what works through a relaying node, and what a relay must not allow. Ports 21750 and 21753. */

import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { type Client, type NodeOptions, startNode } from '../../../src/index.ts';
import { Certificates } from '../../../tools/certificates.ts';
import { reservePort } from '../../../tools/reserve-port.ts';
import { until } from '../../../tools/until.ts';
import { library, released } from '../../../tools/upgrade/versions.ts';
import { hello, OWNER, text8 } from '../../helpers/bodies.ts';
import { connect } from '../../helpers/connect.ts';
import { LocalCluster } from '../../helpers/local-cluster.ts';
import { needs } from '../../helpers/needs.ts';
import { readyNode } from '../../helpers/node.ts';
import { folderFor } from '../../helpers/notes.ts';
import { keyval } from '../../helpers/processes.ts';
import { RawClient } from '../../helpers/raw-client.ts';
import { PASSWORD, usersText } from '../../helpers/users.ts';

const SECRET = 'a6f1c09be27d4c58b3e19d70f4a2c8e5';
const RELAYED = { timeoutMs: 30_000, connectTimeoutMs: 30_000, directRouting: false };
const ANNA = { name: 'anna', read: ['a/'], write: ['a/'], lock: ['a/'] };

/** Starts three nodes with one partition, and returns the primary and a node that has to relay to it. */
async function start(t: ExecutionContext, options: NodeOptions = {}) {
  const cluster = await LocalCluster.on(21_750, { partitions: 1, ...options });
  t.teardown(() => cluster.close());
  const inside = await (cluster.nodes[0] as (typeof cluster.nodes)[number]).client({ timeoutMs: 30_000 });
  await until(async () => (await inside.locate('k')).replicas.length === 3);
  const [primary, gateway] = (await inside.locate('k')).replicas as [string, string];
  const nodeAt = (address: string) =>
    cluster.nodes[cluster.addresses.indexOf(address)] as (typeof cluster.nodes)[number];
  return { inside, primary, gateway, nodeAt };
}

function relayTo<V>(kv: Client<V>, address: string): string | null | undefined {
  return kv.dispatcher.links.find(({ endpoint, up }) => endpoint === address && up)?.relayedBy;
}

function relayHello(target: string): Buffer {
  return Buffer.concat([hello({ flags: 1 | 4, owner: OWNER }), text8(target)]);
}

test.serial(
  "large values, scans, status, gossip and backup work when one node relays the client's connections",
  async (t) => {
    const { primary, gateway } = await start(t);
    await using kv = await connect(gateway, { ...RELAYED, codec: 'buffer' });
    const large = randomBytes(24 * 1024 * 1024);
    await kv.put('large', large);
    t.is(relayTo(kv, primary), gateway);
    t.true(large.equals((await kv.get('large')) as Uint8Array));
    await kv.batch(Array.from({ length: 3000 }, (_, index) => ({ put: `key-${index}`, value: large.subarray(0, 10) })));
    let scanned = 0;
    for await (const _ of kv.scan({ prefix: 'key-' })) scanned += 1;
    t.is(scanned, 3000);
    t.deepEqual(
      (await kv.status()).nodes.map(({ state }) => state),
      ['up', 'up', 'up'],
    );
    await kv.vine.set('colour', 'green');
    t.is(await kv.vine.get('colour'), 'green');

    const file = join(folderFor(t), 'all.backup');
    t.like(await keyval(t, gateway, ['backup', file, '--direct-routing', 'off']), { code: 0 });
    await kv.delete('large');
    t.like(await keyval(t, gateway, ['restore', file, '--direct-routing', 'off']), { code: 0 });
    t.true(large.equals((await kv.get('large')) as Uint8Array));
  },
);

test.serial(
  'a client that connects through a relaying node retains its lock while its main thread is blocked',
  async (t) => {
    const { gateway, inside } = await start(t);
    const entry = new URL('../../../src/index.ts', import.meta.url).href;
    const program = `
    const kv = await (await import('${entry}')).connect('${gateway}', { directRouting: false, leaseMs: 4000, hangBudgetMs: 60_000 });
    const lock = await kv.lock('k');
    await new Promise((resolve) => setTimeout(resolve, 1500));
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 7000);
    await kv.put('k', 'still held', { fence: lock });
    await kv.close();`;
    const error = await new Promise((resolve) =>
      execFile(process.execPath, ['--input-type=module', '-e', program], resolve),
    );
    t.is(error, null);
    t.is(await inside.get('k'), 'still held');
  },
);

test.serial("a user's login and permissions also apply when a node relays the user's TLS connection", async (t) => {
  using certificates = new Certificates();
  const users = join(certificates.folder, 'users.json');
  writeFileSync(users, usersText([{ ...ANNA, certificate: 'anna' }]), { mode: 0o600 });
  const { primary, gateway } = await start(t, { ...certificates.options, secret: SECRET, users });
  const caFile = certificates.authority.cert;
  const { cert: certFile, key: keyFile } = certificates.authority.client('anna', 1);
  await using byPassword = await connect(gateway, { ...RELAYED, tls: { caFile }, user: 'anna', password: PASSWORD });
  await using byCertificate = await connect(gateway, { ...RELAYED, tls: { caFile, certFile, keyFile } });
  for (const kv of [byPassword, byCertificate]) {
    await kv.lock('a/job', (lock) => kv.put('a/job', 'done', { fence: lock }));
    t.is(relayTo(kv, primary), gateway);
    await t.throwsAsync(kv.put('b', 'x'), { code: 'KV_FORBIDDEN', message: /'anna' lacks the permission 'write'/ });
    await t.throwsAsync(kv.connections(), { code: 'KV_FORBIDDEN' });
  }
  writeFileSync(users, usersText([{ ...ANNA, name: 'ben' }]));
  await until(async () => !byPassword.dispatcher.links.some(({ up }) => up));
  await t.throwsAsync(byPassword.get('a/job', { timeoutMs: 2000 }), { code: 'KV_UNAUTHORIZED' });
});

test.serial('a node relays connections only to cluster members, and only for authenticated clients', async (t) => {
  const outsider = await readyNode(t);
  const { gateway } = await start(t);
  const raw = await RawClient.connect(gateway);
  t.teardown(() => raw.destroy());
  const reply = await raw.request('HELO', 0, relayHello(outsider.address));
  t.is(reply.opcode, 'FAIL');
  t.regex(reply.body.toString(), /cannot relay to .*: the target is not a member of the cluster/);
  t.is(outsider.status().connections, 0);

  const guarded = await RawClient.connect((await readyNode(t, { secret: SECRET })).address);
  t.teardown(() => guarded.destroy());
  t.is((await guarded.request('HELO', 0, relayHello(outsider.address))).opcode, 'CHAL');
});

test.serial('a relaying node buffers only a limited amount of replies for a client that stops reading', async (t) => {
  const { primary, gateway, nodeAt } = await start(t);
  await using kv = await connect(gateway, { ...RELAYED, codec: 'buffer' });
  await kv.put('k', Buffer.alloc(500_000, 1));
  const link = kv.dispatcher.links.find(({ endpoint }) => endpoint === primary);
  link?.stopReading();
  const reads = Promise.all(Array.from({ length: 400 }, async () => (await kv.get('k'))?.length));
  const buffered = (address: string): number => Number(nodeAt(address).status().connectionBytes);
  await until(async () => buffered(gateway) > 1_000_000 && buffered(primary) > 1_000_000);
  for (let check = 0; check < 50; check += 1) {
    await kv.ping(gateway);
    t.true(buffered(gateway) < 16_000_000, `${buffered(gateway)} of 200,000,000 bytes`);
  }
  link?.resumeReading();
  t.deepEqual(new Set(await reads), new Set([500_000]));
});

test.serial(
  'a client does not switch clusters when its node advertises an address that belongs to another cluster',
  async (t) => {
    const unrelated = await readyNode(t);
    const listen = `127.0.0.1:${await reservePort()}`;
    const hidden = await readyNode(t, { listen, advertise: unrelated.address });
    await using kv = await connect(listen);
    await kv.lock('k', (lock) => kv.put('k', 'mine', { fence: lock }));
    await hidden.close();
    await t.throwsAsync(kv.put('k', 'lost', { timeoutMs: 2000 }));
    t.like(unrelated.status(), { keys: 0, sessions: 0 });
  },
);

test.serial('a client that reaches an HTTP server is told to use WebSocket', async (t) => {
  const server = createServer((socket) =>
    socket
      .on('error', () => undefined)
      .resume()
      .end('HTTP/1.1 400 Bad Request\r\n\r\n'),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void server.close());
  const { port } = server.address() as AddressInfo;
  await t.throwsAsync(connect(`127.0.0.1:${port}`, { connectTimeoutMs: 2000 }), {
    message: /is an HTTP server; .* ws:/,
  });
});

needs('git-history').serial(
  'a released and a current node relay connections to each other, for users and for clients with the secret',
  async (t) => {
    await using version = await released();
    const users = join(folderFor(t), 'users.json');
    writeFileSync(users, usersText([ANNA]), { mode: 0o600 });
    const [old, current] = ['127.0.0.1:21753', '127.0.0.2:21753'];
    const options = {
      logLevel: 'silent',
      data: 'none',
      new: true,
      secret: SECRET,
      users,
      peers: [old, current],
    } as const;
    const nodes = [
      await (await library(version)).startNode({ ...options, listen: old }),
      await startNode({ ...options, listen: current }),
    ];
    t.teardown(async () => void (await Promise.all(nodes.map((node) => node.close()))));
    await Promise.all(nodes.map((node) => node.ready()));

    for (const [entry, target] of [
      [current, old],
      [old, current],
    ] as const)
      for (const login of [{ secret: SECRET }, { user: 'anna', password: PASSWORD }]) {
        await using kv = await connect(entry, { ...RELAYED, ...login });
        t.is((await kv.ping(target)).length, 1);
        t.is(relayTo(kv, target), entry);
      }
  },
);
