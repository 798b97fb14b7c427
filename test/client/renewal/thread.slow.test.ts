/**
 * L4: the renewal thread starts with a program's first lock and ends with its last client. If it fails, the main thread
 * renews.
 */
import { once } from 'node:events';
import { setTimeout as pause } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { Client } from '../../../src/client/client.ts';
import { waitForFirstConnection } from '../../../src/client/first-connection.ts';
import { systemPorts } from '../../../src/client/index.ts';
import { clientSettings } from '../../../src/client/input/options.ts';
import { RenewalThread } from '../../../src/client/renewal/thread.ts';
import type { RunningNode } from '../../../src/index.ts';
import { threadOriginMs } from '../../../src/io/process/clock.ts';
import { connect } from '../../helpers/connect.ts';
import { readyNode } from '../../helpers/node.ts';

async function connectionsOf(kv: Client): Promise<number> {
  const [node] = await kv.connections();
  return node?.connections.length ?? 0;
}

/** Waits until the node has `count` connections, or until the test times out. */
async function untilConnections(kv: Client, count: number): Promise<void> {
  while ((await connectionsOf(kv)) !== count) await pause(20);
}

async function watched(t: ExecutionContext): Promise<{ node: RunningNode; watcher: Client }> {
  const node = await readyNode(t);
  const watcher = await connect(node.address);
  t.teardown(() => watcher.close());
  return { node, watcher };
}

test.serial(
  'the lease renewal thread has one connection per client, from its first lock until the client closes',
  async (t) => {
    const { node, watcher } = await watched(t);
    const one = await connect(node.address);
    const two = await connect(node.address);
    const plain = await connect(node.address, { renewal: 'main' });
    await one.put('no lock', 'yet');
    t.is(await connectionsOf(watcher), 4);
    await one.lock('one');
    await untilConnections(watcher, 5);
    await two.lock('two');
    await two.lock('three');
    await plain.lock('four');
    await untilConnections(watcher, 6);
    await one.close();
    await untilConnections(watcher, 4);
    t.true((await two.lock('five')).held);
    await two.close();
    await untilConnections(watcher, 2);
    await plain.close();
    await using again = await connect(node.address);
    t.true((await again.lock('one')).held);
    await untilConnections(watcher, 3);
  },
);

async function clientWith(address: string, filename: string): Promise<Client> {
  const settings = clientSettings<string>(address, { leaseMs: 2000 }, 'failing');
  const renewal = new RenewalThread(threadOriginMs(), new URL(filename, import.meta.url).href);
  const client = new Client<string>(settings, { ...systemPorts(), renewal });
  await waitForFirstConnection(client, settings, undefined);
  return client;
}

for (const [how, filename] of [
  ['does not start', '../../helpers/broken-worker.ts'],
  ['has no script file', './no-such-file.ts'],
] as const) {
  test.serial(`if the renewal thread ${how}, the client warns once and renews on the main thread`, async (t) => {
    const { node } = await watched(t);
    const kv = await clientWith(node.address, filename);
    t.teardown(() => kv.close());
    let warnings = 0;
    kv.on('warning', () => {
      warnings += 1;
    });
    const warned = once(kv, 'warning');
    const lock = await kv.lock('kept');
    const [error] = await warned;
    t.is(error.code, 'KV_INTERNAL');
    t.regex(
      error.message,
      /^the thread that renews locks has failed \(.+\); locks are no longer renewed while the main thread is busy/,
    );
    await pause(5000);
    t.true(lock.held, 'the lock outlives several leases');
    const next = await kv.lock('another');
    t.true(next.held);
    t.is(warnings, 1);
  });
}

test.serial(
  'the renewal thread loads ws without bufferutil, which could abort the process when the thread ends',
  async (t) => {
    const library = new URL('../../../src/io/net/web-socket/library.ts', import.meta.url).href;
    const script = `(await import('${library}')).loadWs();
    throw new Error(Object.keys(process.getBuiltinModule('module').createRequire('${library}').cache).join())`;
    const thread = new RenewalThread(0, `data:text/javascript,${encodeURIComponent(script)}`);
    // The thread does not keep the event loop alive.
    using _timer = setInterval(() => undefined, 1000);
    const { message } = await new Promise<Error>((resolve) => thread.begin({} as never, resolve, () => undefined));
    t.regex(message, /buffer-util\.js/);
    t.notRegex(message, /bufferutil/);
  },
);

test.serial('the renewal thread has enough heap for the connections of thousands of clients', async (t) => {
  // The arrays take 240 MB, as much as about 5,000 clients of three nodes.
  const script = `const arrays = Array.from({ length: 300 }, () => new Array(100_000).fill(0.5));
    throw new Error('allocated ' + arrays.length + ' arrays')`;
  const thread = new RenewalThread(0, `data:text/javascript,${encodeURIComponent(script)}`);
  using _timer = setInterval(() => undefined, 1000);
  const { message } = await new Promise<Error>((resolve) => thread.begin({} as never, resolve, () => undefined));
  t.regex(message, /allocated 300 arrays/);
});
