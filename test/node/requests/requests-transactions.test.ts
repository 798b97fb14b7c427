/** Tests the validation and the replies of ATOM and MGET with raw frames. */
import test from 'ava';
import { contentDigest } from '../../../src/keyspace/content-digest.ts';
import { areValidOperations, operationsIn } from '../../../src/protocol/atomic-codec.ts';
import { TURN_MS, TurnFlag, withTurn } from '../../../src/protocol/turn-codec.ts';
import * as bodies from '../../helpers/bodies.ts';
import { i64, type OperationParts, operationsPayload, u8, u32, u48, u64 } from '../../helpers/bodies.ts';
import fc from '../../helpers/fast-check.ts';
import { ScriptedNode } from '../../helpers/scripted-node.ts';
import { keyIn, type Reply, ScriptedClient } from '../support/scripted-client.ts';

const node = new ScriptedNode();
const client = new ScriptedClient(node);

const get = (key: string): OperationParts => [4, key];
const absent = (key: string): OperationParts => [1, key, u64(0n)];
const put = (key: string, value: string | Uint8Array = 'v'): OperationParts => [
  5,
  key,
  Buffer.concat([u48(0), Buffer.from(value)]),
];
const increment = (key: string, by: bigint, max = 100n): OperationParts => [
  8,
  key,
  Buffer.concat([u48(0), i64(by), i64(-100n), i64(max)]),
];

function atomic(operations: readonly OperationParts[], parts: Partial<bodies.WriteParts> = {}): Reply {
  return client.write('ATOM', { key: '{k}', payload: operationsPayload(operations), ...parts });
}

function multiGet(operations: readonly OperationParts[]): Reply {
  return client.request('MGET', bodies.multiGet(operations));
}

function several(count: number, make: (key: string) => OperationParts): OperationParts[] {
  return Array.from({ length: count }, (_, index) => make(`{k}many${index}`));
}

function digests(): bigint[] {
  return node.node.context.primaries.flatMap((primary) => (primary === null ? [] : contentDigest(primary.state.keys)));
}

const value = fc.uint8Array({ maxLength: 6 });
const anyKey = fc.nat(5).map((number) => `{k}${number}`);
const checks = fc.oneof(
  anyKey.map(absent),
  fc.tuple(fc.constant(2), anyKey, value),
  fc.tuple(fc.constant(3), anyKey, fc.constant(new Uint8Array(0))),
);
const writes = fc.oneof(
  fc.tuple(anyKey, value).map(([key, bytes]) => put(key, bytes)),
  fc.tuple(fc.constant(6), anyKey, value),
  anyKey.map((key): OperationParts => [7, key]),
  anyKey.map((key) => increment(key, 1n)),
);
const transactions: fc.Arbitrary<OperationParts[]> = fc
  .tuple(fc.array(checks, { maxLength: 2 }), fc.uniqueArray(writes, { minLength: 1, selector: ([, key]) => key }))
  .map((lists) => lists.flat(1));

test('transaction operations survive an encoding round trip, and a truncated or padded encoding is invalid', async (t) => {
  const property = fc.property(transactions, (operations) => {
    const payload = operationsPayload(operations);
    const padded = Buffer.concat([u8(9), payload, u8(0)]);
    const read: OperationParts[] = [];
    for (const one = operationsIn(padded, 1, payload.length + 1); one.next();)
      read.push([one.kind, padded.subarray(one.keyStart, one.keyEnd), padded.subarray(one.keyEnd, one.end)]);
    t.deepEqual(operationsPayload(read), payload);
    const validEnds = [...padded.keys(), padded.length].filter((end) => areValidOperations(padded, 1, end, false));
    t.deepEqual(validEnds, [payload.length + 1]);
  });
  await fc.assert(property);
});

test('a truncated or corrupted transaction has no effect when it is rejected', async (t) => {
  const kinds = new Set<string>();
  const property = fc.property(transactions, fc.nat(), fc.integer({ min: 1, max: 255 }), (operations, where, mask) => {
    const payload = operationsPayload(operations);
    const at = where % payload.length;
    const before = digests();
    t.is(atomic([], { payload: payload.subarray(0, at) }).kind, 'KV_BAD_REQUEST');
    payload.writeUInt8(payload.readUInt8(at) ^ mask, at);
    const { kind, body } = atomic([], { payload });
    kinds.add(kind);
    if (kind !== 'DONE' || body[0] === 0) t.deepEqual(digests(), before);
  });
  await fc.assert(property, { numRuns: 200 });
  t.deepEqual([...kinds].sort(), ['DONE', 'KV_BAD_REQUEST', 'KV_CROSS_PARTITION']);
});

const malformed: Readonly<Record<string, readonly OperationParts[]>> = {
  'no operations': [],
  'a key that is written twice': [put('{k}x'), put('{k}y'), [7, '{k}x']],
  '4097 writes': several(4097, put),
  '4097 checks': [...several(4097, absent), put('{k}x')],
  'a get': [put('{k}x'), get('{k}y')],
  'an empty key': [put('{k}x'), put('')],
  'an unknown operation': [put('{k}x'), [15, '{k}y']],
  '4096 messages and a write': [...several(4096, () => [9, '{k}c']), put('{k}x')],
  'a message above 1 MiB': [[9, '{k}c', Buffer.alloc(2 ** 20 + 1)]],
  'a delete with an argument': [put('{k}x'), [7, '{k}y', u8(0)]],
  'a value above 1 MiB': [put('{k}x', Buffer.alloc(2 ** 20 + 1))],
  'an ephemeral value above 64 KiB': [[6, '{k}x', Buffer.alloc(65_537)]],
  'one repeated key among 4096': [...several(4095, put), put('{k}many2000')],
  'more than 1.75 MiB': several(28, (key) => put(key, Buffer.alloc(65_536))),
  'a TTL above 2^47 ms': [[5, '{k}x', u48(2 ** 47 + 1)]],
};

for (const [what, operations] of Object.entries(malformed)) {
  test(`a transaction with ${what} is rejected without effect`, (t) => {
    const before = digests();
    t.is(atomic(operations).kind, 'KV_BAD_REQUEST');
    t.deepEqual(digests(), before);
  });
}

test('a transaction fails with KV_BAD_REQUEST if it sets a write flag that transactions do not support', (t) => {
  for (const flags of [1, 2, 16, 32, 64, 128]) t.is(atomic([put('{k}x')], { flags }).kind, 'KV_BAD_REQUEST');
});

test('a transaction or multi-get across partitions fails with KV_CROSS_PARTITION and has no effect', (t) => {
  const [here, there] = [keyIn(0, 'cross'), keyIn(1, 'cross')];
  const before = digests();
  t.is(atomic([put(here), put(there)], { key: here }).kind, 'KV_CROSS_PARTITION');
  t.is(atomic([put(here), absent(there)], { key: here }).kind, 'KV_CROSS_PARTITION');
  t.is(atomic([put(there)], { key: here }).kind, 'KV_CROSS_PARTITION');
  t.is(multiGet([get(here), get(there)]).kind, 'KV_CROSS_PARTITION');
  t.deepEqual(digests(), before);
});

test('a transaction with 4096 checks and 4096 writes commits under one revision', (t) => {
  const revision = atomic([...several(4096, absent), ...several(4096, put)]).body.subarray(1, 9);
  const entry = Buffer.concat([revision, u32(1), Buffer.from('v')]);
  t.deepEqual(multiGet(several(4096, get)).body, Buffer.concat([u8(1), revision, ...Array(4096).fill(entry)]));
});

test('the reply to a transaction has the result of its first increment on success, and says which operation failed and why on failure', (t) => {
  const { body } = atomic([put('{k}text'), increment('{k}n', -7n), increment('{k}m', 1n)]);
  t.deepEqual([body[0], body.readBigInt64BE(9)], [1, -7n]);
  const failure = (reason: number): Buffer => Buffer.concat([u8(0), body.subarray(1, 9), u32(reason), u32(1)]);
  t.deepEqual(atomic([put('{k}x'), absent('{k}n')]).body, failure(1));
  t.deepEqual(atomic([put('{k}x'), increment('{k}text', 1n)]).body, failure(2));
  t.deepEqual(atomic([put('{k}x'), increment('{k}m', 1n, 1n)]).body, failure(3));
  t.deepEqual(atomic([put('{k}x'), [6, '{k}n']]).body, failure(4));
  t.deepEqual(multiGet([get('{k}x'), absent('{k}n')]).body, failure(1));
});

test('a multi-get is rejected if it contains a write, has 4097 keys or is truncated', (t) => {
  const valid = bodies.multiGet([absent('{k}x'), get('{k}y')]);
  for (const length of valid.keys()) t.is(client.request('MGET', valid.subarray(0, length)).kind, 'KV_BAD_REQUEST');
  t.is(multiGet([put('{k}x')]).kind, 'KV_BAD_REQUEST');
  t.is(multiGet(several(4097, get)).kind, 'KV_BAD_REQUEST');
});

test('a multi-get returns only as many values as fit the size limit of a reply', (t) => {
  const own = new ScriptedClient(new ScriptedNode());
  own.write('PUTK', { key: 'large', payload: Buffer.alloc(65_536) });
  t.is(own.request('MGET', bodies.multiGet(Array(4096).fill(get('large')))).body.length, 9 + 4 * (12 + 65_536));
});

function readInTurn(id: number, key: string): Uint8Array {
  return withTurn(bodies.multiGet([get(key)], TurnFlag.named), id, [0]);
}

test('a truncated multi-get fails with KV_BAD_REQUEST when it uses the option to queue behind other transactions on the same keys', (t) => {
  const body = readInTurn(1, '{k}cut');
  for (let length = 0; length < body.length; length += 1)
    t.is(client.request('MGET', body.subarray(0, length)).kind, 'KV_BAD_REQUEST');
});

test('when several transactions queue to read the same key, they are served in arrival order and none waits longer than one second', (t) => {
  const own = new ScriptedNode();
  const reader = new ScriptedClient(own);
  const ids = (replies: Reply[]): number[] => replies.map(({ messageId }) => messageId);
  t.deepEqual(
    ids(reader.send(...[1, 2, 3, 4, 5, 6, 7].map((id) => bodies.frame('MGET', id, readInTurn(id, 'k'))))),
    [1],
  );
  const served = [1, 2, 3, 4].map(() => {
    own.advance(TURN_MS);
    return ids(reader.take());
  });
  t.deepEqual(served, [[2], [3], [4], [5, 6, 7]]);
  t.is(own.node.dataPlane.turns.bytes, 0);
});

test('when the queue of transactions that wait to read the same key reaches its memory limit, further reads are served without queueing', (t) => {
  const own = new ScriptedNode();
  const reader = new ScriptedClient(own);
  const frames = Array.from({ length: 100 }, (_, id) =>
    bodies.frame('MGET', id + 1, readInTurn(id + 1, 'k'.repeat(50_000))),
  );
  const replies = reader.send(...frames);
  t.deepEqual([replies.length, new Set(replies.map(({ kind }) => kind))], [18, new Set(['MGOT'])]);
  t.true(own.node.dataPlane.turns.bytes <= 8 * 2 ** 20);
});

test('a get with a value limit returns the first 14 bytes of a longer value', (t) => {
  const own = new ScriptedClient(new ScriptedNode());
  const read = (payload: string, limit: number): string => {
    own.write('PUTK', { key: 'k', payload });
    return own.request('MGET', bodies.multiGet([[11, 'k', u32(limit)]])).body.toString('latin1', 33);
  };
  const text = '0123456789abcdef';
  t.deepEqual([read('short', 0), read(text, 15), read(text, 16)], ['short', text.slice(0, 14), text]);
});
