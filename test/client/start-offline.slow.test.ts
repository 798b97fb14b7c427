/** The life of a real process whose client starts while the cluster is down. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { text } from 'node:stream/consumers';
import test, { type ExecutionContext } from 'ava';
import { connect } from '../../src/index.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { readyNode } from '../helpers/node.ts';
import { cleanEnvironment } from '../helpers/processes.ts';

function run(t: ExecutionContext, port: number, body: string) {
  const program = `import { once } from 'node:events';
    import { connect } from '${new URL('../../src/client.ts', import.meta.url)}';
    const kv = await connect('127.0.0.1:${port}', { startOffline: true, failFast: true });
    ${body}`;
  const child = spawn(process.execPath, ['--input-type=module', '--eval', program], { env: cleanEnvironment });
  t.teardown(() => child.kill('SIGKILL'));
  return { child, closed: once(child, 'close'), output: text(child.stdout) };
}

test('a process that waits for the `connected` event stays alive until a node starts', async (t) => {
  const port = await reservePort();
  const body = `console.error(kv.connected);
    await new Promise((resolve) => kv.on('connected', resolve));
    console.log(kv.connected);`;
  const { child, closed, output } = run(t, port, body);
  t.is(String(await once(child.stderr, 'data')), 'false\n');
  await readyNode(t, { port });
  t.deepEqual([await output, await closed], ['true\n', [0, null]]);
});

test('a process exits after its calls fail, even though its client is still trying to connect', async (t) => {
  const { closed, output } = run(t, await reservePort(), `console.log(await kv.get('a').catch(({ code }) => code));`);
  t.deepEqual([await output, await closed], ['KV_UNREACHABLE\n', [0, null]]);
});

test('closing a client cancels a connection attempt that hangs', async (t) => {
  await using server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const url = `ws://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const closed: Promise<unknown>[] = [];
  server.on('connection', (socket) => closed.push(once(socket.resume(), 'close')));
  const kv = await connect(url, { startOffline: true, failFast: true, connectTimeoutMs: 3_600_000 });
  await t.throwsAsync(kv.get('key', { timeoutMs: 3_600_000 }), { code: 'KV_UNREACHABLE' });
  await kv.close();
  t.true((await Promise.all(closed)).length > 0);
});

test('with startOffline and a running node, connect() behaves as usual: it connects or reports a rejection', async (t) => {
  const { address } = await readyNode(t);
  await using kv = await connect(address, { startOffline: true });
  t.true(kv.connected);
  await t.throwsAsync(connect(address, { startOffline: true, cluster: 'other' }), { code: 'KV_WRONG_CLUSTER' });
});
