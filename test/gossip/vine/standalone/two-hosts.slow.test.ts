/** User programs that import the installed package, on two hosts with their own IP addresses. */
import { readFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import ava from 'ava';
import { installed, publishedFiles, root } from '../../../helpers/installed-package.ts';
import { needs } from '../../../helpers/needs.ts';
import { twoHosts } from '../support/two-hosts.ts';
import { until } from '../support/vines.ts';

const test = needs('ip', 'veth').serial;
const IMPORT = "import { Vine } from 'keyval/vine';";
const SECRET = "{ secret: 'q7Zp1xW9vK3mB8nR5tY2' }";
const WITH_SECRET = { KEYVAL_VINE_SECRET: 'q7Zp1xW9vK3mB8nR5tY2' };
const INSECURE = '{ insecure: true }';
const PRIVATE = ['192.168.0.2/24', '192.168.0.3/24'] as const;
const PRINT_AND_END = "console.log(await vine.on('data', 'foo')); await vine.end();";
let files: string[] = [];

ava.before('build and list', async () => {
  files = await publishedFiles();
});

test('the two programs in the gossip map guide exchange a value even if the reader starts first', async (t) => {
  const manual = readFileSync(join(root, 'docs/guide/vine.md'), 'utf8');
  const [writing = '', reading = ''] = [...manual.matchAll(/^```javascript\n(.*?)^```$/gms)].map(([, code]) => code);
  const [first, second] = await twoHosts(t, installed(t, files), ...PRIVATE);
  const rejected = second(reading);
  t.is(await rejected.exitCode, 1);
  t.regex(rejected.stderr, /only loopback addresses, got 192\.168\.0\.2; .*KEYVAL_VINE_SECRET/);
  const reader = second(reading, WITH_SECRET);
  await until(() => reader.stderr !== '');
  t.regex(reader.stderr, /^keyval\/vine warn: gossip cannot join, and keeps trying/);
  first(writing, WITH_SECRET);
  await until(() => reader.stdout !== '');
  t.is(reader.stdout, 'hello, world\n');
});

test('V4: a vine without a secret rejects a private address, and serves IPv4 and IPv6 loopback addresses', async (t) => {
  const [first, second] = await twoHosts(t, installed(t, files), ...PRIVATE);
  const server = first(
    `${IMPORT} console.log((await Vine().listen(8000).set('foo', 'local').ready()).members()[0].addresses);`,
  );
  const remote = second(`${IMPORT} const vine = Vine(${INSECURE}).join(8000, '192.168.0.2'); ${PRINT_AND_END}`);
  await until(() => /refused.*KEYVAL_VINE_SECRET.*192\.168\.0\.3/.test(server.stderr));
  for (const host of ['127.0.0.2', '::1', 'localhost']) {
    const local = first(`${IMPORT} const vine = Vine().join(8000, '${host}'); ${PRINT_AND_END}`);
    t.is(await local.exitCode, 0, local.stderr);
    t.is(local.stdout, 'local\n', host);
  }
  t.deepEqual([server.stdout, remote.stdout], ["[ '127.0.0.1:8000' ]\n", '']);
});

test('V4: a vine without a secret does not contact a private address that it learns through gossip', async (t) => {
  const [first, second] = await twoHosts(t, installed(t, files), ...PRIVATE);
  first(`${IMPORT} Vine(${INSECURE}).listen(8000);`);
  const remote =
    second(`${IMPORT} await Vine({ insecure: true, name: 'remote' }).listen(8000).join('192.168.0.2').ready();
    console.log('joined');`);
  await until(() => remote.stdout !== '');
  const local = first(`${IMPORT} import { Socket as Udp } from 'node:dgram'; import { Socket as Tcp } from 'node:net';
    const hosts = new Set();
    const [{ send }, { connect }] = [Udp.prototype, Tcp.prototype];
    Udp.prototype.send = function (...args) { hosts.add(args[2].replace('::ffff:', '')); return send.apply(this, args); };
    Tcp.prototype.connect = function (...args) { hosts.add(args.flat()[0].host); return connect.apply(this, args); };
    const vine = await Vine().join(8000).ready();
    await vine.set('foo', 1, { n: 3, w: 3, timeoutMs: 2000 }).catch(() => {});
    console.log(vine.members().some(({ name }) => name === 'remote'), [...hosts].join()); await vine.end();`);
  t.is(await local.exitCode, 0, local.stderr);
  t.is(local.stdout, 'true 127.0.0.1\n');
});

test('a vine without a secret fails and frees its port if the name passed to listen() is not loopback', async (t) => {
  const [first] = await twoHosts(t, installed(t, files), ...PRIVATE);
  const program = first(`${IMPORT} import dns from 'node:dns';
    const { lookup } = dns;
    dns.lookup = (name, ...rest) => lookup(name === 'web.test' ? '192.168.0.2' : name, ...rest);
    await Vine().listen(8000, 'web.test').ready().catch(({ code, message }) => console.log(code, message));`);
  t.is(await program.exitCode, 0, program.stderr);
  t.regex(program.stdout, /^KV_USAGE listen: .* got web\.test \(192\.168\.0\.2\); .*KEYVAL_VINE_SECRET/);
});

test('two hosts with the same host name and port get different default member names', async (t) => {
  const [first, second] = await twoHosts(t, installed(t, files), ...PRIVATE);
  first(`${IMPORT} Vine(${INSECURE}).listen(8000);`);
  for (const run of ['first', 'second']) {
    const program = second(`${IMPORT} const vine = await Vine(${INSECURE}).join('192.168.0.2').listen(8000).ready();
      console.log([...new Set(vine.members().map(({ name }) => name))].sort().join()); await vine.end();`);
    t.is(await program.exitCode, 0, program.stderr);
    t.is(program.stdout, `${hostname()}/192.168.0.2:8000,${hostname()}/192.168.0.3:8000\n`, run);
  }
});

test('V4: a gossip member rejects a peer with a public IP address unless they share a secret', async (t) => {
  // Only the joining vine has a public address, so it is the listening vine that rejects the other.
  const [first, second] = await twoHosts(
    t,
    installed(t, files),
    '10.0.0.2 peer 203.0.113.3',
    '203.0.113.3 peer 10.0.0.2',
  );
  const server = first(
    `${IMPORT} Vine(${INSECURE}).listen(8000).set('foo', 'open'); Vine(${SECRET}).listen(8001).set('foo', 'sealed');`,
  );
  const unheard = second(`${IMPORT} const vine = Vine(${INSECURE}).listen(8000).join('10.0.0.2'); ${PRINT_AND_END}`);
  await until(() => /refused.*203\.0\.113\.3/.test(server.stderr));
  const heard = second(`${IMPORT} const vine = Vine(${SECRET}).listen(8001).join('10.0.0.2'); ${PRINT_AND_END}`);
  t.is(await heard.exitCode, 0, heard.stderr);
  t.deepEqual([unheard.stdout, heard.stdout], ['', 'sealed\n']);
});

test('a gossip member joins over IPv6 without calling listen()', async (t) => {
  const [first, second] = await twoHosts(t, installed(t, files), 'fd00::2/64 nodad', 'fd00::3/64 nodad');
  first(`${IMPORT} Vine(${INSECURE}).listen(8000).set('foo', 6);`);
  const reader = second(`${IMPORT} const vine = Vine(${INSECURE}).join('[fd00::2]:8000'); ${PRINT_AND_END}`);
  t.is(await reader.exitCode, 0, reader.stderr);
  t.is(reader.stdout, '6\n');
});

test('V10: multicast finds the members of the same cluster name and no others', async (t) => {
  const [first, second] = await twoHosts(t, installed(t, files), ...PRIVATE);
  first(
    `${IMPORT} for (const cluster of ['theirs', 'ours']) Vine({ cluster, insecure: true }).join('multicast').set(cluster, 1);`,
  );
  const reader =
    second(`${IMPORT} const vine = await Vine({ cluster: 'ours', insecure: true }).join('multicast').ready();
    console.log(vine.keys().join(), vine.members().length); await vine.end();`);
  t.is(await reader.exitCode, 0, reader.stderr);
  t.is(reader.stdout, 'ours 2\n');
});

test('examples/presence.ts shows the members on both hosts', async (t) => {
  const [first, second] = await twoHosts(t, root, ...PRIVATE);
  const example = (...args: string[]): string =>
    `process.argv = ${JSON.stringify(['node', 'presence.ts', ...args])}; await import('./examples/presence.ts');`;
  const ada = first(example('ada', '8000'), WITH_SECRET);
  const bob = second(example('bob', '8000', '192.168.0.2'), WITH_SECRET);
  await until(() => ada.stdout.includes('bob is alive') && bob.stdout.includes('ada: '));
  t.regex(bob.stdout, /^ada: just arrived$/m);
});

test('a vine without a secret rejects other addresses than loopback in listen(), join() and advertise', async (t) => {
  const [first] = await twoHosts(t, installed(t, files), ...PRIVATE);
  const calls = [
    "Vine().listen(8000, '192.168.0.2')",
    "Vine().listen('0.0.0.0:8000')",
    "Vine({ insecure: false }).listen({ host: '::' })",
    "Vine().join(['127.0.0.1', '192.168.0.3'])",
    "Vine().join('[fd00::2]:8000')",
    "Vine({ cluster: 'ours' }).join('multicast')",
    "Vine({ advertise: '192.168.0.2' })",
  ];
  const attempts = calls.map((call) => `try { await ${call}.end(); } catch (e) { console.log(e.code, e.message); }`);
  const program = first(IMPORT + attempts.join(''), { KEYVAL_VINE_SECRET: '' });
  t.is(await program.exitCode, 0, program.stderr);
  t.is(program.stdout.match(/^KV_USAGE .*KEYVAL_VINE_SECRET.*insecure: true/gm)?.length, calls.length, program.stdout);
});

test('a vine without a secret ends with KV_USAGE if a name passed to join() resolves to no loopback address', async (t) => {
  const [first] = await twoHosts(t, installed(t, files), ...PRIVATE);
  const program =
    first(`${IMPORT} import { DnsServer } from '${new URL('../../../helpers/dns-server.ts', import.meta.url)}';
    const dns = await DnsServer.start({ teardown() {} }, { 'seed.test': { A: ['192.168.0.3'] } });
    for (const name of ['seed.test', 'dns:seed.test'])
      await Vine({ dnsServers: [dns.address] }).join(8000, name).ready().catch((e) => console.log(e.code, e.message));
    process.exit();`);
  t.is(await program.exitCode, 0, program.stderr);
  t.is(
    program.stdout.match(/^KV_USAGE join: .*seed\.test:8000 \(192\.168\.0\.3:8000\); /gm)?.length,
    2,
    program.stdout,
  );
});

test('the secret option of a vine takes precedence over KEYVAL_VINE_SECRET', async (t) => {
  const [first, second] = await twoHosts(t, installed(t, files), ...PRIVATE);
  first(`${IMPORT} Vine(${SECRET}).listen(8000).set('foo', 'sealed');`, { KEYVAL_VINE_SECRET: 'another' });
  const reader = second(`${IMPORT} const vine = Vine().join(8000, '192.168.0.2'); ${PRINT_AND_END}`, WITH_SECRET);
  t.is(await reader.exitCode, 0, reader.stderr);
  t.is(reader.stdout, 'sealed\n');
});
