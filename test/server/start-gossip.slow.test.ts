/** Gossip between real nodes: sockets, TLS, users and invalid requests. */
import { execFileSync } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import type { NodeTlsFiles } from '../../src/base/ports.ts';
import { GOSSIP_FIRST_BYTE } from '../../src/gossip/core/limits.ts';
import type { GossipFacts, NodeOptions, RunningNode, SharedVine } from '../../src/index.ts';
import { listen } from '../../src/io/net/acceptor.ts';
import { tcpTransportOf } from '../../src/io/net/tcp-transport.ts';
import { NodeTls } from '../../src/io/tls/node-tls.ts';
import { checkNodeOptions } from '../../src/server/check-options.ts';
import { Certificates } from '../../tools/certificates.ts';
import { codeIn } from '../../tools/hostile/wire.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { connect, PATIENT } from '../helpers/connect.ts';
import { needs } from '../helpers/needs.ts';
import { readyNode } from '../helpers/node.ts';
import { PASSWORD, rawUser, usersText } from '../helpers/users.ts';

const certificates = new Certificates();
const users = join(certificates.folder, 'users.json');
writeFileSync(users, usersText([{ name: 'tenant', read: ['own/'], write: ['own/'] }]));
test.after.always(() => certificates[Symbol.dispose]());

async function pair(t: ExecutionContext, first: NodeOptions, second = first): Promise<[RunningNode, RunningNode]> {
  const one = await readyNode(t, first);
  const port = await reservePort();
  return [one, await readyNode(t, { ...second, listen: '127.0.0.1', port, join: [one.address], new: false })];
}

const factsOf = (node: RunningNode): GossipFacts => node.status().gossip as GossipFacts;

test.serial("gossip data reaches nodes and clients even if one node's secret has a trailing newline", async (t) => {
  const [one, other] = await pair(t, { secret: 's' }, { secret: 's\n' });
  await using kv = await connect(other.address, { secret: 's' });
  const large = Buffer.alloc(65_536, 7);
  one.vine.set('foo', { hello: 'world' });
  t.deepEqual(await kv.vine.set('large', large).on('data', 'foo'), { hello: 'world' });
  t.true(large.equals(await one.vine.on<Buffer>('data', 'large')));
  t.like(factsOf(one), { keys: 2, udp: true });
  await kv.close();
  t.throws(() => kv.vine.set('k', 1), { code: 'KV_CLOSED' });
});

test.serial(
  'in an election over gossip (vine.election), a node and two clients count as three voters even if they share a process',
  async (t) => {
    const node = await readyNode(t);
    await using one = await connect(node.address, { codec: 'buffer' });
    await using other = await connect(node.address, { codec: 'json' });
    const told = await new Promise((resolve) => {
      for (const vine of [node.vine, one.vine, other.vine] as SharedVine[]) {
        vine.on('quorum', (_, value, { voters, token }) => resolve([value, voters.length, typeof token]));
        vine.election({ topic: 'go', total: 3, min: 3 }).vote('go', true);
      }
    });
    t.deepEqual(told, [true, 3, 'bigint']);
  },
);

test.serial('gossip does not use UDP if TLS is required and there is no secret', async (t) => {
  const [one, other] = await pair(t, certificates.options);
  one.vine.set('k', 1);
  t.is(await other.vine.on('data', 'k'), 1);
  t.false(factsOf(one).udp);
});

needs('openssl').serial(
  "gossip over TLS works with a certificate that lists the node's name but not its IP address",
  async (t) => {
    const [tlsKey, tlsCert] = [join(certificates.folder, 'named.key'), join(certificates.folder, 'named.pem')];
    const request = 'req -x509 -newkey ed25519 -nodes -subj /CN=node -addext subjectAltName=DNS:localhost';
    execFileSync('openssl', [...request.split(' '), '-keyout', tlsKey, '-out', tlsCert], { stdio: 'ignore' });
    const named = { tlsKey, tlsCert, tlsCa: tlsCert, secret: 's', advertise: 'localhost', port: await reservePort() };
    const [one, other] = await pair(t, named);
    one.vine.set('k', 1);
    t.is(await other.vine.on('data', 'k'), 1);
  },
);

test.serial('a node that requires TLS does not accept gossip over a plaintext connection', async (t) => {
  const checked = checkNodeOptions(certificates.options, '');
  const ignore = (): void => undefined;
  const tls = await NodeTls.open(checked.tls as NodeTlsFiles, checked.settings, { write: ignore });
  const deaf = { received: ignore, drained: ignore, ended: ignore };
  const reached: unknown[] = [];
  const acceptor = await listen(
    { host: '127.0.0.1', port: 0 },
    () => deaf,
    null,
    null,
    tls.server,
    ({ isTls }) => {
      reached.push(isTls);
      return null;
    },
  );
  t.teardown(() => acceptor.close());
  t.teardown(() => tls.close());
  for (const transport of [tcpTransportOf(null), tls.transportOf('127.0.0.1')]) {
    const { promise, resolve } = Promise.withResolvers();
    const channel = await transport.connect(acceptor.address, () => ({ ...deaf, ended: resolve }), 30_000);
    channel.write(Uint8Array.of(GOSSIP_FIRST_BYTE));
    await promise;
  }
  t.deepEqual(reached, [true]);
});

test.serial('a node whose UDP port is taken gossips over TCP', async (t) => {
  const port = await reservePort();
  const squatter = createSocket('udp4').bind(port, '127.0.0.1');
  t.teardown(() => void squatter.close());
  await once(squatter, 'listening');
  const [one, other] = await pair(t, { port }, {});
  other.vine.set('k', 1);
  t.is(await one.vine.on('data', 'k'), 1);
  t.false(factsOf(one).udp);
});

test.serial('the gossiped key-value map (`vine`) fails with KV_USAGE if gossip is disabled on the node', async (t) => {
  const node = await readyNode(t, { gossip: 'off' });
  await using kv = await node.client(PATIENT);
  t.throws(() => node.vine, { code: 'KV_USAGE', message: /gossip: 'off'/ });
  await t.throwsAsync(kv.vine.get('k'), { code: 'KV_USAGE', message: /--gossip off/ });
  await t.throwsAsync(kv.vine.once('data', 'k'), { code: 'KV_USAGE' });
  await t.throwsAsync(readyNode(t, { gossip: 'no' as 'off' }), { message: /^--gossip must be one of on, tcp, off/ });
});

test.serial('a user sees only the gossip keys for which it has read permission', async (t) => {
  const node = await readyNode(t, { secret: 's', users });
  await using kv = await connect(node.address, { user: 'tenant', password: PASSWORD });
  const first = new Promise((resolve) => kv.vine.once('data', resolve));
  await kv.vine.ready();
  node.vine.set('hidden', 1).set('own/k', 2);
  t.is(await first, 'own/k');
  t.deepEqual(await kv.vine.keys(), ['own/k']);
  await t.throwsAsync(kv.vine.once('data', 'hidden'), { code: 'KV_FORBIDDEN' });
  const refusal = await new Promise((resolve) => kv.vine.on('error', resolve).election({ topic: 'x', total: 1 }));
  t.like(refusal, { code: 'KV_FORBIDDEN' });
});

test.serial('invalid gossip requests are rejected, and the connection remains usable', async (t) => {
  const node = await readyNode(t, { secret: 's', users });
  const raw = await rawUser(node.address, 'tenant');
  t.teardown(() => raw.destroy());
  const answers = [
    ['', 'KV_BAD_REQUEST'],
    ['\x01\0\x09own/', 'KV_BAD_REQUEST'],
    ['\x09\0\0{}', 'KV_BAD_REQUEST'],
    ['\0\0\0null', 'KV_BAD_REQUEST'],
    ['\x01\0\x05own/\xff{}', 'KV_BAD_REQUEST'],
    ['\x01\0\x04own/{"quorum":{"n":1,"needed":2,"timeoutMs":1}}', 'KV_BAD_REQUEST'],
    ['\x02\0\x04own/{}', 'KV_BAD_REQUEST'],
    ['\x03\0\0{"waitMs":1e9}', 'KV_BAD_REQUEST'],
    ['\x02\0\0{"value":null}', 'KV_BAD_KEY'],
    [`\x02\0\x04own/{"value":"${'A'.repeat(90_000)}"}`, 'KV_TOO_LARGE'],
    ['\x02\0\x04own/{"value":"AGhp","key":"hidden"}', 'VIND'],
  ] as const;
  for (const [body, code] of answers)
    t.is(codeIn(await raw.request('VINE', 1, Buffer.from(body, 'latin1'))), code, JSON.stringify(body.slice(0, 60)));
  t.deepEqual(node.vine.keys(), ['own/']);
});
