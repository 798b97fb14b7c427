/**
 * Tests the fault-injecting relay on real sockets, with one server and clients on separate
 * addresses. Uses ports 27300 to 27309.
 */
import { EventEmitter, once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';
import type { ExecutionContext } from 'ava';
import { RelayNetwork } from '../../../tools/chaos/relay.ts';
import { reservePort } from '../../../tools/reserve-port.ts';
import { needs } from '../../helpers/needs.ts';

// The proxy identifies hosts by their source addresses.
const test = needs('loopback-addresses');
const A = '127.0.0.11';
const B = '127.0.0.13';
const NODE = '127.0.0.12';

/** One end of a connection, with the data that it has received and how it ended. */
class End {
  readonly socket: Socket;
  text = '';
  ended = false;
  closed = false;
  error: string | null = null;
  readonly #news: EventEmitter = new EventEmitter();

  constructor(socket: Socket) {
    this.socket = socket;
    socket.on('data', (chunk) => this.#note(() => (this.text += chunk.toString())));
    socket.on('end', () => this.#note(() => (this.ended = true)));
    socket.on('error', (error: NodeJS.ErrnoException) => this.#note(() => (this.error = error.code ?? error.message)));
    socket.on('close', () => this.#note(() => (this.closed = true)));
  }

  #note(change: () => unknown): void {
    change();
    this.#news.emit('news');
  }

  async until(reached: () => boolean): Promise<void> {
    while (!reached()) await once(this.#news, 'news');
  }

  received(text: string): Promise<void> {
    return this.until(() => this.text === text);
  }
}

interface Upload {
  readonly network: RelayNetwork;
  /** Opens a connection from `host` through the relay, and returns both ends. */
  open(host: string): Promise<{ caller: End; node: End }>;
}

async function upload(t: ExecutionContext, port: number, roundTripMs = 0): Promise<Upload> {
  const accepted = new EventEmitter();
  const server: Server = createServer({ allowHalfOpen: true }, (socket) => accepted.emit('socket', new End(socket)));
  server.listen({ host: NODE, port });
  await once(server, 'listening');
  const network = await RelayNetwork.start(
    [{ listen: `127.0.1.12:${port}`, target: `${NODE}:${port}` }],
    false,
    roundTripMs,
  );
  const sockets: Socket[] = [];
  t.teardown(() => {
    for (const socket of sockets) socket.destroy();
    network.stop();
    server.close();
  });
  const open = async (host: string): Promise<{ caller: End; node: End }> => {
    const arrived = once(accepted, 'socket');
    const socket = connect({ host: '127.0.1.12', port, localAddress: host, allowHalfOpen: true });
    const caller = new End(socket);
    const [node] = (await arrived) as [End];
    sockets.push(socket, node.socket);
    return { caller, node };
  };
  return { network, open };
}

/** Waits for a round trip, after which the relay has processed all data that was sent earlier. */
async function roundTrip({ caller, node }: { caller: End; node: End }): Promise<void> {
  for (const [from, to] of [
    [caller, node],
    [node, caller],
  ] as const) {
    const text = `${to.text}.`;
    from.socket.write('.');
    await to.received(text);
  }
}

test('without faults, the TCP proxy forwards data and the end of the stream in both directions', async (t) => {
  const { network, open } = await upload(t, 27300);
  const { caller, node } = await open(A);
  caller.socket.write('question');
  await node.received('question');
  caller.socket.end();
  await node.until(() => node.ended);
  node.socket.end('answer');
  await caller.received('answer');
  await caller.until(() => caller.closed);
  t.is(caller.error, null);
  await node.until(() => node.closed);
  t.is(node.error, null);
  while (network.connections > 0) await new Promise((resolve) => setImmediate(resolve));
});

test('a delay in the TCP proxy affects only one pair of hosts and preserves the byte order', async (t) => {
  const { network, open } = await upload(t, 27301);
  const slow = await open(A);
  const quick = await open(B);
  network.set(A, NODE, { delayMs: 300, jitterMs: 50 });
  const words = Array.from({ length: 50 }, (_, index) => `${index} `);
  for (const word of words) slow.caller.socket.write(word);
  quick.caller.socket.write('quick');
  await quick.node.received('quick');
  t.is(slow.node.text, '');
  await slow.node.received(words.join(''));
  t.pass();
});

test('the TCP proxy can hold back the data of one direction and deliver it when the fault ends', async (t) => {
  const { network, open } = await upload(t, 27302);
  const cut = await open(A);
  const other = await open(B);
  network.set(A, NODE, { cut: 'hold' });
  cut.caller.socket.write('held');
  cut.node.socket.write('passes');
  await cut.caller.received('passes');
  await roundTrip(other);
  t.is(cut.node.text, '');
  network.heal();
  await cut.node.received('held');
  t.false(cut.caller.closed);
});

test('the TCP proxy can drop the data of one direction, and resets the connection when the fault ends', async (t) => {
  const { network, open } = await upload(t, 27303);
  const cut = await open(A);
  const other = await open(B);
  network.set(NODE, A, { cut: 'drop' });
  cut.node.socket.write('lost');
  cut.caller.socket.write('passes');
  await cut.node.received('passes');
  await roundTrip(other);
  t.is(cut.caller.text, '');
  t.false(cut.caller.closed);
  network.set(NODE, A, { cut: 'open' });
  await cut.caller.until(() => cut.caller.closed);
  await cut.node.until(() => cut.node.closed);
  t.is(cut.caller.error, 'ECONNRESET');
  t.is(cut.caller.text, '');
  await roundTrip(await open(A));
});

test('the TCP proxy does not reset a connection that was idle while the proxy was set to drop data', async (t) => {
  const { network, open } = await upload(t, 27304);
  const pair = await open(A);
  network.set(A, NODE, { cut: 'drop' });
  network.heal();
  await roundTrip(pair);
  t.is(pair.caller.error, null);
});

test('a simulated two-way network partition holds back both data and a connection reset until it heals', async (t) => {
  const { network, open } = await upload(t, 27305);
  const cut = await open(A);
  const other = await open(B);
  for (const [from, to] of [
    [A, NODE],
    [NODE, A],
  ] as const)
    network.set(from, to, { cut: 'hold' });
  cut.node.socket.write('held');
  cut.caller.socket.resetAndDestroy();
  await roundTrip(other);
  t.deepEqual([cut.caller.text, cut.node.ended, cut.node.closed], ['', false, false]);
  network.heal();
  await cut.node.until(() => cut.node.closed);
  t.is(cut.node.error, 'ECONNRESET');
});

test('the TCP proxy also holds back the data of connections that are opened during a network partition', async (t) => {
  const { network, open } = await upload(t, 27306);
  network.set(A, NODE, { cut: 'hold' });
  const { caller, node } = await open(A);
  caller.socket.write('held');
  await roundTrip(await open(B));
  t.is(node.text, '');
  network.heal();
  await node.received('held');
});

test("the TCP proxy's reset() closes only the connections between the given hosts", async (t) => {
  const { network, open } = await upload(t, 27307);
  const hit = await open(A);
  const spared = await open(B);
  await roundTrip(hit);
  await roundTrip(spared);
  t.is(network.reset(NODE, [A]), 1);
  await hit.caller.until(() => hit.caller.closed);
  await hit.node.until(() => hit.node.closed);
  t.deepEqual([hit.caller.error, hit.node.error], ['ECONNRESET', 'ECONNRESET']);
  await roundTrip(spared);
});

test('a bandwidth limit slows down only the affected pair of hosts', async (t) => {
  const { network, open } = await upload(t, 27308);
  const slow = await open(A);
  const quick = await open(B);
  network.set(A, NODE, { bytesPerSecond: 1000 });
  slow.caller.socket.write('x'.repeat(300));
  await slow.node.received('x'.repeat(300));
  slow.caller.socket.write('y');
  quick.caller.socket.write('quick');
  await quick.node.received('quick');
  t.is(slow.node.text.length, 300);
  await slow.node.received(`${'x'.repeat(300)}y`);
});

test('the TCP proxy resets the connection if its target is not listening', async (t) => {
  const network = await RelayNetwork.start([{ listen: '127.0.1.12:27309', target: `${NODE}:27309` }]);
  t.teardown(() => network.stop());
  const caller = new End(connect({ host: '127.0.1.12', port: 27309, localAddress: A }));
  await caller.until(() => caller.closed);
  t.is(caller.error, 'ECONNRESET');
});

test('the round-trip time applies from the start, and remains after the faults are removed', async (t) => {
  const { network, open } = await upload(t, await reservePort(), 60);
  const { caller, node } = await open(A);
  node.socket.pipe(node.socket);
  for (const expected of ['a', 'aa']) {
    const startMs = performance.now();
    caller.socket.write('a');
    await caller.received(expected);
    t.true(performance.now() - startMs >= 60);
    network.heal();
  }
});
