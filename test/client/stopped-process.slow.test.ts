/** A real client process that stops itself with SIGSTOP while its session expires and a relay drops its connection. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, connect as connectSocket, createServer, type Socket } from 'node:net';
import { createInterface } from 'node:readline';
import test from 'ava';
import { connect } from '../helpers/connect.ts';
import { readyNode } from '../helpers/node.ts';

const program = `
  import { writeSync } from 'node:fs';
  import { connect } from '${new URL('../../src/client.ts', import.meta.url)}';
  const kv = await connect(process.argv[1], { leaseMs: 3000, timeoutMs: 20_000, directRouting: false });
  const lock = await kv.lock('{a}lock');
  await kv.incr('{a}n');
  const unsent = kv.incr('{a}n');
  writeSync(1, 'stopping\\n');
  process.kill(process.pid, 'SIGSTOP');
  console.log(...(await Promise.all([unsent, kv.incr('{a}n')])).map(String), lock.held);
  await kv.close();
`;

test('a process paused with SIGSTOP beyond its lease loses its lock but applies each write exactly once', async (t) => {
  const { address } = await readyNode(t);
  const sockets: Socket[] = [];
  const relay = createServer((client) => {
    const node = connectSocket(Number(address.split(':').at(-1)), '127.0.0.1');
    for (const socket of [client, node]) sockets.push(socket.on('error', () => undefined));
    client.pipe(node).pipe(client);
  }).listen(0, '127.0.0.1');
  await once(relay, 'listening');
  const endpoint = `127.0.0.1:${(relay.address() as AddressInfo).port}`;
  const child = spawn(process.execPath, ['--input-type=module', '-e', program, endpoint], {
    stdio: ['ignore', 'pipe', 'inherit'],
    env: { ...process.env, FORCE_COLOR: '0' },
  });
  t.teardown(() => {
    child.kill('SIGKILL');
    for (const socket of sockets) socket.destroy();
    relay.close();
  });
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  t.is((await lines.next()).value, 'stopping');
  for (const socket of sockets) socket.unpipe();
  await using other = await connect(address);
  await other.lock('{a}lock'); // This lock is granted once the session of the stopped process has expired.
  child.kill('SIGCONT');
  t.is((await lines.next()).value, '2 3 false');
  t.is(await other.incr('{a}n', 0), 3n);
});
