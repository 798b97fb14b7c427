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
  const reader = second(reading);
  await until(() => reader.stderr !== '');
  t.regex(reader.stderr, /^keyval\/vine warn: .*no secret: only private and loopback addresses are heard\n/);
  first(writing);
  await until(() => reader.stdout !== '');
  t.is(reader.stdout, 'hello, world\n');
});

test('two hosts with the same host name and port get different default member names', async (t) => {
  const [first, second] = await twoHosts(t, installed(t, files), ...PRIVATE);
  first(`${IMPORT} Vine().listen(8000);`);
  for (const run of ['first', 'second']) {
    const program = second(`${IMPORT} const vine = await Vine().join('192.168.0.2').listen(8000).ready();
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
    `${IMPORT} Vine().listen(8000).set('foo', 'open'); Vine(${SECRET}).listen(8001).set('foo', 'sealed');`,
  );
  const unheard = second(`${IMPORT} const vine = Vine().listen(8000).join('10.0.0.2'); ${PRINT_AND_END}`);
  await until(() => /refused.*203\.0\.113\.3/.test(server.stderr));
  const heard = second(`${IMPORT} const vine = Vine(${SECRET}).listen(8001).join('10.0.0.2'); ${PRINT_AND_END}`);
  t.is(await heard.exitCode, 0, heard.stderr);
  t.deepEqual([unheard.stdout, heard.stdout], ['', 'sealed\n']);
});

test('a gossip member joins over IPv6 without calling listen()', async (t) => {
  const [first, second] = await twoHosts(t, installed(t, files), 'fd00::2/64 nodad', 'fd00::3/64 nodad');
  first(`${IMPORT} Vine().listen(8000).set('foo', 6);`);
  const reader = second(`${IMPORT} const vine = Vine().join('[fd00::2]:8000'); ${PRINT_AND_END}`);
  t.is(await reader.exitCode, 0, reader.stderr);
  t.is(reader.stdout, '6\n');
});

test('V10: multicast finds the members of the same cluster name and no others', async (t) => {
  const [first, second] = await twoHosts(t, installed(t, files), ...PRIVATE);
  first(`${IMPORT} for (const cluster of ['theirs', 'ours']) Vine({ cluster }).join('multicast').set(cluster, 1);`);
  const reader = second(`${IMPORT} const vine = await Vine({ cluster: 'ours' }).join('multicast').ready();
    console.log(vine.keys().join(), vine.members().length); await vine.end();`);
  t.is(await reader.exitCode, 0, reader.stderr);
  t.is(reader.stdout, 'ours 2\n');
});

test('examples/presence.ts shows the members on both hosts', async (t) => {
  const [first, second] = await twoHosts(t, root, ...PRIVATE);
  const example = (...args: string[]): string =>
    `process.argv = ${JSON.stringify(['node', 'presence.ts', ...args])}; await import('./examples/presence.ts');`;
  const ada = first(example('ada', '8000'));
  const bob = second(example('bob', '8000', '192.168.0.2'));
  await until(() => ada.stdout.includes('bob is alive') && bob.stdout.includes('ada: '));
  t.regex(bob.stdout, /^ada: just arrived$/m);
});
