/** Reads of large values through a node that is not the primary. The test sends the primary's replies itself. */
import test from 'ava';
import { storedHeader, storedValue } from '../../src/gateway/local-reads.ts';
import type { Call } from '../../src/http/call.ts';
import { Parameters } from '../../src/http/parameters.ts';
import { getKey } from '../../src/http/reads.ts';
import { VALUE_PREFIX_BYTES } from '../../src/protocol/atomic-codec.ts';
import { GotFlag, OmitFlag, READ_FLAGS } from '../../src/protocol/client-codec.ts';
import { GOTK } from '../../src/protocol/opcode.ts';
import { number } from '../../tools/fuzz/world/frames.ts';
import { A, ClientWorld } from '../client/support/world.ts';
import { ScriptedNode } from '../helpers/scripted-node.ts';

const key = Buffer.from('key');

for (const [method, headers, omit, status] of [
  ['HEAD', {}, OmitFlag.any, 200],
  ['GET', { 'if-none-match': '"7"' }, OmitFlag.large, 304],
] as const) {
  test(`when a ${method} of a large value results in a ${status} response with no body, the node does not fetch the value from the primary`, async (t) => {
    t.plan(4);
    const world = await ClientWorld.connected({ version: 1, primaries: [0] });
    const node = { context: { primaries: [], partitionCount: 1 } };
    const exchange = { method, headers, responseHeaders: [], respond: (told: number) => t.is(told, status) };
    const call = { key, node, exchange, query: new Parameters('', []), clients: { keys: world.client } };
    for (const flag of [GotFlag.apart, GotFlag.fragmented]) {
      const answering = getKey(call as unknown as Call);
      await world.rest();
      const { messageId, body } = world.end(A).only();
      t.is(body[READ_FLAGS], omit);
      await world.end(A).say(GOTK, messageId, GotFlag.value | flag, number(8, 7n), number(6, 0), number(4, 2 ** 26));
      await answering;
    }
  });
}

test("storedValue returns the local replica's copy of a large value only if it has the requested revision", (t) => {
  const { node } = new ScriptedNode({ partitions: 1 });
  const value = new Uint8Array(2 ** 20);
  node.context.replicas[0]?.state.keys.putLarge(key, 0, key.length, value, 1, 2, 0);
  t.true(storedValue(node, key, 2n ** 32n + 2n) === value);
  t.true(storedValue(node, key, 2n ** 32n + 3n) === null);
});

test('storedHeader returns the size and the first bytes of a value, or null for a missing key', (t) => {
  const { node } = new ScriptedNode({ partitions: 1 });
  t.is(storedHeader(node, key), null);
  const value = Uint8Array.from({ length: 2 ** 17 }, (_, at) => at);
  node.context.replicas[0]?.state.keys.putLarge(key, 0, key.length, value, 1, 2, 0);
  t.deepEqual(storedHeader(node, key), { value: value.slice(0, VALUE_PREFIX_BYTES), size: value.length });
});
