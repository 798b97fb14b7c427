/** Which logins a node accepts, over real sockets. */

import { createHmac } from 'node:crypto';
import test from 'ava';
import { type ConnectOptions, KeyvalError, startNode } from '../../../src/index.ts';
import { PROTOCOL_VERSION, PROTOCOL_VERSION_OLDEST } from '../../../src/protocol/limits.ts';
import { frame, hello, peerHello } from '../../helpers/bodies.ts';
import { connect, PATIENT } from '../../helpers/connect.ts';
import { describe, RawClient, type RawFrame } from '../../helpers/raw-client.ts';
import { codeIn } from '../../helpers/raw-session.ts';
import { Witness } from '../../helpers/witness.ts';

const SECRET = 'the secret of this cluster';

const open = await startNode({ port: 0, logLevel: 'silent' });
const secured = await startNode({ port: 0, logLevel: 'silent', secret: SECRET, cluster: 'vault' });
await Promise.all([open.ready(), secured.ready()]);
const witness = await Witness.of(open.address);

test.afterEach.always(() => witness.check());
test.after.always(async () => {
  await witness.close();
  await Promise.all([open.close(), secured.close()]);
});

/** Sends HELO, waits until the node closes the connection, and returns its reply. */
async function refusal(address: string, body: Uint8Array): Promise<RawFrame> {
  const client = await RawClient.connect(address);
  client.send('HELO', 0, body);
  const said = await client.next();
  await client.closed;
  return said;
}

async function connectError(address: string, options: ConnectOptions): Promise<KeyvalError> {
  try {
    const client = await connect(`keyval://${address}`, { ...PATIENT, ...options });
    await client.close();
  } catch (error) {
    if (error instanceof KeyvalError) return error;
  }
  throw new Error('it was let in');
}

test('a login with a wrong cluster name fails with KV_WRONG_CLUSTER and shows both names', async (t) => {
  const said = await refusal(open.address, hello({ cluster: 'another' }));
  t.is(codeIn(said), 'KV_WRONG_CLUSTER');
  t.regex(describe(said), /'keyval'.*'another'/);
});

test('connect() with a wrong cluster name fails with KV_WRONG_CLUSTER', async (t) => {
  t.is((await connectError(open.address, { cluster: 'another' })).code, 'KV_WRONG_CLUSTER');
});

test('a login without a common protocol version fails with KV_VERSION and shows both ranges', async (t) => {
  const said = await refusal(open.address, hello({ versionOldest: PROTOCOL_VERSION + 1, version: 99 }));
  t.is(codeIn(said), 'KV_VERSION');
  t.regex(
    describe(said),
    new RegExp(
      `versions ${PROTOCOL_VERSION + 1} to 99, but this node supports versions ${PROTOCOL_VERSION_OLDEST} to ${PROTOCOL_VERSION}; upgrade this node`,
    ),
  );
  const old = await refusal(open.address, hello({ versionOldest: 1, version: 8 }));
  t.is(codeIn(old), 'KV_VERSION');
  t.regex(describe(old), /upgrade the caller to keyval 0\.5\.0 or later/);
});

test("a newer client logs in with the node's protocol version if it supports that version", async (t) => {
  const client = await RawClient.connect(open.address);
  client.send('HELO', 0, Buffer.concat([hello({ version: 99 }), Buffer.from('what version 99 appends')]));
  const welcome = await client.next();
  t.is(welcome.opcode, 'WLCM');
  t.is(welcome.body.readUInt16BE(0), PROTOCOL_VERSION);
  client.destroy();
});

test('a node with a secret reveals no cluster name, address or version to an unauthenticated client', async (t) => {
  const peer = peerHello({ address: '10.0.0.9:6234', members: ['10.0.0.9:6234'] });
  const said = await Promise.all([
    refusal(secured.address, hello({ versionOldest: PROTOCOL_VERSION + 1, version: 99 })),
    refusal(secured.address, hello({ cluster: 'vault', role: 9, peer })),
    refusal(secured.address, Buffer.alloc(3)),
    ...[hello({ cluster: 'another' }), hello({ cluster: 'vault' }), hello({ role: 1, peer })].map(async (own) => {
      const client = await RawClient.connect(secured.address);
      client.send('HELO', 0, own);
      t.is((await client.next()).opcode, 'CHAL');
      client.send('PROV', 0, Buffer.alloc(32));
      return await client.next();
    }),
  ]);
  t.deepEqual(said.map(codeIn), [
    'KV_VERSION',
    'KV_BAD_REQUEST',
    'KV_BAD_REQUEST',
    'KV_UNAUTHORIZED',
    'KV_UNAUTHORIZED',
    'KV_UNAUTHORIZED',
  ]);
  for (const one of said) t.notRegex(describe(one), /vault|127\.0\.0\.1|this node supports (version|\d)/);
});

test('a client with the right secret but a wrong cluster name is told the correct cluster name', async (t) => {
  const error = await connectError(secured.address, { cluster: 'vaults', secret: SECRET });
  t.is(error.code, 'KV_WRONG_CLUSTER');
  t.regex(error.message, /'vault'.*'vaults'.*--cluster/);
});

test('client and node each prove during login that they know the shared secret', async (t) => {
  const client = await RawClient.connect(secured.address);
  const own = hello({ cluster: 'vault' });
  client.send('HELO', 0, own);
  const challenge = await client.next();
  t.is(challenge.opcode, 'CHAL');
  const proof = (side: string): Buffer =>
    createHmac('sha256', SECRET).update(side).update(own).update(challenge.body).digest();
  client.send('PROV', 0, proof('caller'));
  const welcome = await client.next();
  t.is(welcome.opcode, 'WLCM');
  t.deepEqual(welcome.body.subarray(10, 42), proof('callee'));
  t.is((await client.request('PING', 1)).opcode, 'PONG');
  client.destroy();
});

for (const [title, proof] of [
  ['a wrong secret', Buffer.alloc(32, 1)],
  ['an empty proof', Buffer.alloc(0)],
  ['a proof that is too long', Buffer.alloc(100)],
] as const) {
  test(`a login with ${title} fails with KV_UNAUTHORIZED and is closed`, async (t) => {
    const client = await RawClient.connect(secured.address);
    client.send('HELO', 0, hello({ cluster: 'vault' }));
    t.is((await client.next()).opcode, 'CHAL');
    client.send('PROV', 0, proof);
    t.is(codeIn(await client.next()), 'KV_UNAUTHORIZED');
    await client.closed;
  });
}

test('a client that ignores the login challenge is disconnected', async (t) => {
  for (const [opcode, body] of [
    ['PING', Buffer.alloc(0)],
    ['HELO', hello({ cluster: 'vault' })],
  ] as const) {
    const client = await RawClient.connect(secured.address);
    client.sendBytes(Buffer.concat([frame('HELO', 0, hello({ cluster: 'vault' })), frame(opcode, 1, body)]));
    t.is((await client.next()).opcode, 'CHAL');
    t.is(codeIn(await client.next()), 'KV_BAD_FRAME');
    await client.closed;
  }
});

test('connect() with a missing or wrong secret fails with KV_UNAUTHORIZED', async (t) => {
  const missing = await connectError(secured.address, { cluster: 'vault' });
  t.is(missing.code, 'KV_UNAUTHORIZED');
  t.regex(missing.message, /--secret-file/);
  t.is((await connectError(secured.address, { cluster: 'vault', secret: 'wrong' })).code, 'KV_UNAUTHORIZED');
});

test('a client with a secret rejects a node that has none', async (t) => {
  t.is((await connectError(open.address, { secret: SECRET })).code, 'KV_UNAUTHORIZED');
});

test('connect() with the right secret succeeds', async (t) => {
  const client = await connect(`keyval://${secured.address}`, { cluster: 'vault', secret: SECRET });
  await client.put('key', 'value');
  t.is(await client.get('key'), 'value');
  await client.close();
});

test("a node compares a peer's options with its own only after the peer has authenticated", async (t) => {
  const peer = peerHello({ address: '10.0.0.9:6234', members: ['10.0.0.9:6234'] });
  const client = await RawClient.connect(secured.address);
  client.send('HELO', 0, hello({ cluster: 'vault', role: 1, peer }));
  t.is((await client.next()).opcode, 'CHAL');
  client.send('PROV', 0, Buffer.alloc(32));
  t.is(codeIn(await client.next()), 'KV_UNAUTHORIZED');
  await client.closed;
});

test('connections with a missing or partial login are closed after a timeout', async (t) => {
  const silent = await RawClient.connect(secured.address);
  const slow = await RawClient.connect(open.address);
  slow.sendBytes(frame('HELO', 0, hello()).subarray(0, 20));
  const unproven = await RawClient.connect(secured.address);
  unproven.send('HELO', 0, hello({ cluster: 'vault' }));
  await Promise.all([silent.closed, slow.closed, unproven.closed]);
  t.pass();
});

test('a client above --max-connections gets KV_OVERLOADED until another one disconnects', async (t) => {
  const small = await startNode({ port: 0, logLevel: 'silent', maxConnections: 2 });
  const clients: RawClient[] = [];
  let refused: RawFrame | null = null;
  while (refused === null && clients.length < 20) {
    const client = await RawClient.connect(small.address);
    client.send('HELO', 0, hello());
    const said = await client.next();
    if (said.opcode !== 'WLCM') refused = said;
    else clients.push(client);
  }
  t.is(refused === null ? '' : codeIn(refused), 'KV_OVERLOADED');
  t.true(clients.length >= 2);
  for (const client of clients) t.is((await client.request('PING', 1)).opcode, 'PONG');
  clients[0]?.destroy();
  await untilLetIn(small.address, clients[1] as RawClient);
  for (const client of clients) client.destroy();
  await small.close();
});

test('a client that uses a second connection to renew its locks counts once toward --max-connections', async (t) => {
  const small = await startNode({ port: 0, logLevel: 'silent', maxConnections: 1 });
  await small.ready();
  const client = await connect(`keyval://${small.address}`);
  await client.lock('key');
  let node = (await client.status()).nodes[0];
  while (node?.state === 'up' && node.connections < 2) [node] = (await client.status()).nodes;
  t.like(node, { state: 'up', clients: 1, connections: 2 });
  const refused = await connectError(small.address, {});
  t.is(refused.code, 'KV_OVERLOADED');
  t.regex(refused.message, /has reached its limit of 1 clients; raise --max-connections/);
  await client.close();
  await small.close();
});

/** Retries a login until the node has noticed a closed connection. PINGs on `other` serve as the delay. */
async function untilLetIn(address: string, other: RawClient): Promise<void> {
  for (let opcode = '', round = 1; opcode !== 'WLCM'; round += 1) {
    for (let id = 1; id <= round; id += 1) await other.request('PING', id);
    const client = await RawClient.connect(address);
    client.send('HELO', 0, hello());
    opcode = (await client.next()).opcode;
    client.destroy();
    await client.closed;
  }
}
