/** Connections that send nothing, as those of Redis clients do until their first command. */
import test from 'ava';
import { UNAUTHENTICATED_MAX } from '../../../src/node/connection/connections.ts';
import { LOGIN_TIMEOUT_MS } from '../../../src/protocol/limits.ts';
import { frame, hello } from '../../helpers/bodies.ts';
import { decodeOne } from '../../helpers/decode.ts';
import { FakeChannel } from '../../helpers/fake-channel.ts';
import { ScriptedNode } from '../../helpers/scripted-node.ts';

function open({ node }: ScriptedNode, fields: object = {}) {
  const channel = Object.assign(new FakeChannel(), { remoteAddress: '127.0.0.1:1' }, fields);
  return { handler: node.accept(channel, true), isOpen: () => !channel.ended && !channel.destroyed };
}

async function passTimeouts(scripted: ScriptedNode, count: number): Promise<void> {
  for (let left = count; left > 0; left -= 1) scripted.advance(LOGIN_TIMEOUT_MS);
  await new Promise((resolve) => setImmediate(resolve));
}

test('a silent connection stays open, and has a complete login timeout after its first byte', async (t) => {
  const scripted = new ScriptedNode();
  const { handler, isOpen } = open(scripted);
  scripted.node.connections.endAll();
  await passTimeouts(scripted, 4);
  handler.received(Uint8Array.of(0));
  await passTimeouts(scripted, 1);
  t.true(isOpen());
  await passTimeouts(scripted, 1);
  t.false(isOpen());
});

test('a silent connection times out if it needs a login, is from another machine or is in a TLS handshake', async (t) => {
  for (const [settings, fields] of [
    [{ secret: Buffer.from('secret') }, {}],
    [{}, { remoteAddress: 'other:1' }],
    [{}, { tlsFault: 'the TLS handshake was not finished' }],
  ] as const) {
    const scripted = new ScriptedNode(settings);
    const { isOpen } = open(scripted, fields);
    await passTimeouts(scripted, 1);
    t.false(isOpen());
  }
});

test('silent connections have the limit of Redis connections, and the oldest yields to other clients', async (t) => {
  const limit = UNAUTHENTICATED_MAX + 100;
  const scripted = new ScriptedNode({ connectionsFit: 4 * limit });
  const silent = Array.from({ length: limit + 2 }, () => open(scripted));
  const closed = (): number[] => silent.flatMap(({ isOpen }, at) => (isOpen() ? [] : at));
  await passTimeouts(scripted, 2);
  t.deepEqual(closed(), [0, 1]);
  const client = scripted.connect();
  scripted.node.connections.evictUnauthenticated();
  t.deepEqual(closed(), [0, 1, 2]);
  t.is(decodeOne(client.send(frame('HELO', 0, hello()))).opcode, 'WLCM');
});
