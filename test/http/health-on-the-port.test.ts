/** `/livez` and `/readyz` on a node's main port, for embedded nodes and for the `keyval-node` process. */
import { once } from 'node:events';
import { connect as dial, type Socket } from 'node:net';
import test from 'ava';
import { connect } from '../helpers/connect.ts';
import { readyNode, startedNode } from '../helpers/node.ts';
import { servingNode } from '../helpers/processes.ts';

async function open(address: string): Promise<Socket> {
  const [host, port] = address.split(':') as [string, string];
  const socket = dial({ host, port: Number(port), allowHalfOpen: true });
  await once(socket, 'connect');
  return socket;
}

/** Returns everything that the node sends until it closes its side of the connection. */
async function heard(socket: Socket): Promise<string> {
  const chunks: Buffer[] = [];
  for await (const chunk of socket) chunks.push(chunk as Buffer);
  return Buffer.concat(chunks).toString();
}

async function get(address: string, path: string): Promise<{ status: number; document: unknown }> {
  const response = await fetch(`http://${address}${path}`, { signal: AbortSignal.timeout(20_000) });
  return { status: response.status, document: await response.json() };
}

test('a serving node responds to /livez and /readyz with 200, and rejects POST with 405', async (t) => {
  const { address } = await readyNode(t);
  t.deepEqual(await get(address, '/livez'), { status: 200, document: { status: 'ok' } });
  t.deepEqual(await get(address, '/readyz'), { status: 200, document: { status: 'ok' } });
  t.deepEqual(await get(address, '/readyz?healthy'), { status: 200, document: { status: 'ok' } });
  t.is((await get(address, '/')).status, 404);
  const posted = await fetch(`http://${address}/livez?verbose`, { method: 'POST' });
  t.deepEqual([posted.status, await posted.json()], [405, { error: 'only GET and HEAD are allowed' }]);
});

test('while a node waits for its peers, /livez returns 200 and /readyz returns 503 with the reasons', async (t) => {
  const [listen, missing] = ['127.0.0.1:26900', '127.0.0.2:26900'];
  await startedNode(t, { peers: [listen, missing], listen, partitions: 4 });
  t.is((await get(listen, '/livez')).status, 200);
  const { status, document } = await get(listen, '/readyz');
  t.is(status, 503);
  t.is((document as { status: string }).status, 'no');
  t.true((document as { reasons: string[] }).reasons.length > 0);
});

test('on a node with a secret, /readyz does not reveal why the node is not ready', async (t) => {
  const [listen, missing] = ['127.0.0.1:26901', '127.0.0.2:26901'];
  await startedNode(t, { peers: [listen, missing], listen, partitions: 4, secret: 'swordfish' });
  const { status, document } = await get(listen, '/readyz');
  t.is(status, 503);
  t.deepEqual(document, { status: 'no', reasons: ['not ready; `keyval status` shows why'] });
});

test("a health probe needs no secret and is served even at the node's connection limit", async (t) => {
  const { address } = await readyNode(t, { secret: 'swordfish', maxConnections: 1 });
  await using client = await connect(address, { secret: 'swordfish' });
  await client.ping();
  t.is((await get(address, '/readyz')).status, 200, 'and it takes the place of no client');
});

test('a health probe is answered even if it arrives byte by byte or on a half-closed connection', async (t) => {
  const { address } = await readyNode(t);
  const slow = await open(address);
  slow.setNoDelay(true);
  const said = heard(slow);
  for (const sign of 'GET /livez HTTP/1.1\r\n\r\n') slow.write(sign);
  t.regex(await said, /^HTTP\/1\.1 200 OK\r\n/);
  slow.destroy();
  const ended = await open(address);
  ended.end('HEAD /livez HTTP/1.1\r\n\r\n');
  t.regex(await heard(ended), /^HTTP\/1\.1 200 OK\r\n.*\r\n\r\n$/s);
});

test('the node replies only to the first of several pipelined health probes, and sends 400 for malformed HTTP', async (t) => {
  const { address } = await readyNode(t);
  const eager = await open(address);
  const said = heard(eager);
  eager.write('GET /livez HTTP/1.1\r\n\r\n'.repeat(3));
  t.is((await said).match(/HTTP\/1\.1/g)?.length, 1);
  eager.destroy();
  const strange = await open(address);
  strange.write('QUIT now HTTP/1.1\r\n\r\n');
  t.regex(await heard(strange), /^HTTP\/1\.1 400 /);
  strange.destroy();
});

test('a client that never finishes its HTTP request is disconnected, and gets no binary-protocol error frame', async (t) => {
  const socket = await open((await readyNode(t)).address);
  socket.write('GET /livez HTTP/1.1\r\nHost: ');
  t.notRegex(await heard(socket), /FAIL/);
  socket.destroy();
});

test('one port serves both the health probes and the binary protocol', async (t) => {
  const { address } = await readyNode(t);
  await using client = await connect(address);
  await client.put('k', 'v');
  t.is(await client.get('k'), 'v');
});

test('the keyval-node program serves /readyz', async (t) => {
  const { address } = await servingNode(t);
  t.deepEqual(await get(address, '/readyz'), { status: 200, document: { status: 'ok' } });
});
