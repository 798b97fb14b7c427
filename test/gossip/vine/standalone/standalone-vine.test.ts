/** Standalone vines on real sockets: discovery, quorums, elections, ports in use, invalid traffic and shutdown. */
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { connect } from 'node:net';
import { promisify } from 'node:util';
import test from 'ava';
import { GOSSIP_FIRST_BYTE } from '../../../../src/gossip/core/limits.ts';
import { Vine } from '../../../../src/vine.ts';
import { DnsServer } from '../../../helpers/dns-server.ts';
import { idle, joining, listening, portOf, until } from '../support/vines.ts';

const PATIENT = { timeoutMs: 30_000 };

function run(program: string): Promise<{ stdout: string }> {
  const source = `import Vine from '${new URL('../../../../src/vine.ts', import.meta.url)}'; ${program}`;
  return promisify(execFile)(process.execPath, ['--input-type=module', '-e', source], { timeout: 50_000 });
}

test('Vine() creates a gossip map with or without `new`, and awaiting the map yields the map itself', async (t) => {
  class Special extends Vine {}
  for (const vine of [Vine('a'), new Vine({ name: 'a' }), new Special('a')]) {
    t.true(vine instanceof Vine);
    t.is(await vine, vine);
    t.is(vine.name, 'a');
  }
  t.true(new Special() instanceof Special);
});

for (const secret of [undefined, 'q7Zp1xW9vK3mB8nR5tY2']) {
  test(`two gossip members exchange values, deletions and membership events ${secret ? 'with' : 'without'} a secret`, async (t) => {
    const members: string[] = [];
    const a = idle(t, { name: 'a', secret }).set('early', 1).set('gone', 1).delete('gone').listen('127.0.0.1');
    t.deepEqual([a.get('early'), a.keys(), a.address()], [1, ['early'], null]);
    await a.on('member', ({ name, state }) => members.push(`${name} ${state}`)).ready();
    const b = await joining(t, a, { name: 'b', secret: secret && `${secret}\n` }).ready();
    t.is(b.get('early'), 1);
    const large = randomBytes(64 * 1024);
    a.gossip('large', large).delete('early');
    t.deepEqual(await b.on('gossip', 'large'), large);
    t.like(await new Promise((resolve) => b.once('data', 'large', (_, change) => resolve(change))), { origin: 'a' });
    await until(() => b.keys().join() === 'large' && members.length > 0);
    await b.end();
    await until(() => members.length > 1);
    t.deepEqual(members, ['b alive', 'b left']);
  });
}

test('join() finds a peer by host name, by a dns: address or by an srv: address', async (t) => {
  const port = portOf((await listening(t)).set('foo', 'found'));
  const zone = { 'seed.test': { A: ['127.0.0.1'] }, '_vine._tcp.test': { SRV: ['gone.test:1', `seed.test:${port}`] } };
  const dns = await DnsServer.start(t, zone);
  for (const source of [`seed.test:${port}`, `dns:seed.test:${port}`, 'srv:_vine._tcp.test']) {
    const vine = idle(t, { dnsServers: [dns.address] });
    await new Promise<void>((resolve) => vine.listen(resolve, '127.0.0.1'));
    await new Promise<void>((resolve) => vine.join(source, resolve));
    t.is(vine.get('foo'), 'found', source);
  }
});

test('a vine with a weak secret logs how to create a secret file that only its owner can read', async (t) => {
  const lines: unknown[] = [];
  await listening(t, { secret: 'swordfish', logLevel: 'warn', log: (...line) => lines.push(line) });
  t.regex(JSON.stringify(lines), /easily guessed.*"advice":.*umask 077/);
});

test('a vine warns about white space after its secret', async (t) => {
  const lines: unknown[] = [];
  await listening(t, { secret: 'swordfish ', logLevel: 'warn', log: (...line) => lines.push(line) });
  t.regex(JSON.stringify(lines), /a secret starts or ends with white space/);
});

test('V10: a gossip member with a different cluster name or secret cannot join', async (t) => {
  const refusals: string[] = [];
  const ours = { cluster: 'ours', secret: 'q7Zp1xW9vK3mB8nR5tY2' };
  for (const odd of [{ cluster: 'theirs' }, { secret: 'another' }]) {
    refusals.length = 0;
    const a = await listening(t, { ...ours, logLevel: 'warn', log: (_, message) => refusals.push(message) });
    const stranger = joining(t, a, { ...ours, ...odd });
    await until(() => refusals.some((line) => line.includes('refused')) || a.members().length > 1);
    await t.throwsAsync(stranger.ready({ timeoutMs: 10 }), { code: 'KV_DEADLINE' });
    await t.throwsAsync(stranger.get('k', { n: 1, timeoutMs: 10 }), { code: 'KV_NO_QUORUM' });
    await stranger.end();
  }
});

test('V10: joining by multicast throws unless a cluster name or a secret is set', async (t) => {
  // The port is in use, so the vine would send no multicast even if `join` wrongly accepted the call.
  const port = portOf(await listening(t));
  const vine = idle(t).listen(port, '127.0.0.1');
  const failed = new Promise((resolve) => vine.on('error', resolve));
  t.throws(() => vine.join('multicast'), { code: 'KV_USAGE', message: /Vine\(\{ cluster, insecure: true \}\)/ });
  await failed;
});

test('quorum reads, writes and deletions succeed even if they start while the members are still joining', async (t) => {
  const a = await listening(t);
  await t.throwsAsync(a.set('k', 0, { timeoutMs: 10 }), { code: 'KV_NO_QUORUM' });
  const b = joining(t, a);
  await Promise.all([a.set('first', 1, PATIENT), b.set('k', { version: 1 }, { n: 3, w: 2, ...PATIENT })]);
  t.deepEqual(await joining(t, a).get('k', { n: 3, r: 2, ...PATIENT }), { version: 1 });
  await a.delete('k', PATIENT);
  t.is(await b.get('k', PATIENT), undefined);
});

test("an election emits one 'quorum' event with its result, and its votes do not appear as keys in the map", async (t) => {
  const heard: unknown[] = [];
  const a = await listening(t, { name: 'a' });
  const rules = { topic: 'mail', expire: String(new Date(Date.now() + 300_000)), min: 2, total: 2 };
  for (const vine of [a, joining(t, a, { name: 'b' })]) {
    vine.on('data', (key) => heard.push(key));
    vine.on('quorum', (topic, value, { voters }) => heard.push([topic, value, voters.toSorted()]));
    vine.election(rules).vote('mail', true);
  }
  await until(() => heard.length > 0);
  t.deepEqual(heard, [['mail', true, ['a', 'b']]]);
  t.deepEqual(a.keys(), []);
});

test('a gossip member reports KV_ADDRESS_IN_USE if its port is taken', async (t) => {
  const inUse = { code: 'KV_ADDRESS_IN_USE' };
  const port = portOf(await listening(t));
  const second = (): Vine => idle(t).listen(port, '127.0.0.1', () => t.fail());
  const failed = second();
  await t.throwsAsync(failed.ready(), inUse);
  t.throws(() => failed.set('k', 1), inUse);
  await t.throwsAsync(async () => await second().on('data', 'k'), inUse);
  t.like(await new Promise((resolve) => second().on('error', resolve)), inUse);
  await t.throwsAsync(run(`Vine().listen('127.0.0.1:${port}').set('k', 1)`), { code: 1, message: /port is in use/ });
});

test('ready() fails with KV_ADDRESS_IN_USE if only the UDP port is in use', async (t) => {
  const socket = createSocket('udp4').bind(0, '127.0.0.1');
  t.teardown(() => void socket.close());
  await once(socket, 'listening');
  await t.throwsAsync(idle(t).listen(socket.address().port, '127.0.0.1').ready(), { code: 'KV_ADDRESS_IN_USE' });
});

test('a gossip member ignores invalid UDP or TCP data and keeps working', async (t) => {
  const a = (await listening(t)).set('foo', 'still here');
  const socket = createSocket('udp4').bind(0, '127.0.0.1');
  t.teardown(() => void socket.close());
  socket.on('message', () => t.fail('a datagram was answered'));
  for (const length of [0, 1, 63, 64, 65, 1200, 9000]) {
    for (const garbage of [Buffer.alloc(length, 'GET / '), Buffer.alloc(length, GOSSIP_FIRST_BYTE)]) {
      socket.send(garbage, portOf(a), '127.0.0.1');
      const connection = connect(portOf(a), '127.0.0.1').end(garbage);
      connection.on('data', () => t.fail('a connection was answered'));
      await new Promise((resolve) => connection.on('error', resolve).on('close', resolve));
    }
  }
  t.is(await joining(t, a).on('data', 'foo'), 'still here');
});

test('the process exits after end(), even with pending elections, listeners and connections', async (t) => {
  const { stdout } = await run(`import { connect } from 'node:net';
    await Vine().listen('127.0.0.1').set('k', 1).election({ topic: 't', total: 3, expire: '1h' }).vote('t', 1).end();
    await using a = await Vine().listen('127.0.0.1').ready({ timeoutMs: 3_600_000 });
    await using b = await Vine().listen('127.0.0.1').join(a.address()).ready();
    connect(a.address()).on('error', () => {}).resume();
    b.election({ topic: 't', total: 3, expire: '1h' }).vote('t', 1).set('k', 1);
    a.on('data', 'never').catch((error) => console.log(error.code));
    await a.on('data', 'k');`);
  t.is(stdout, 'KV_CLOSED\n');
});

test('invalid options and calls in the wrong order throw errors that name the problem', async (t) => {
  for (const [options, message] of [
    [{ secert: 'x' }, /did you mean secret/],
    [{ secret: '\n' }, /secret is empty/],
    [{ name: '' }, /name must be/],
    [{ cluster: 'a b' }, /cluster must be/],
    [{ advertise: '0.0.0.0' }, /advertise/],
    [{ dnsServers: ['ns.test'] }, /dnsServers/],
    [{ logLevel: 'loud' }, /logLevel must be/],
    [8000, /options must be an object/],
  ] as const) {
    t.throws(() => Vine(options as never), { code: 'KV_USAGE', message });
  }
  await t.throwsAsync(idle(t).ready(), { message: /listen or join first/ });
  const vine = await listening(t, { advertise: '127.0.0.9' });
  t.deepEqual(vine.members()[0]?.addresses, [`127.0.0.9:${portOf(vine)}`]);
  t.throws(() => vine.listen('127.0.0.1'), { message: /already listening/ });
  t.throws(() => vine.join('http://a'), { code: 'KV_USAGE' });
});
