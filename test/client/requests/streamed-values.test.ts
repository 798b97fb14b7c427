/** Tests values that a client streams in chunks, with slow callers and changing primaries. */
import test from 'ava';
import { putStreamed, StreamedRead } from '../../../src/client/requests/streamed-values.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { GotFlag } from '../../../src/protocol/client-codec.ts';
import { FRAG, GOTK, STGD } from '../../../src/protocol/opcode.ts';
import { number } from '../../../tools/fuzz/world/frames.ts';
import { A, type Asked, ATTACHMENT, B, ClientWorld, type NodeEnd, TIMEOUT_MS } from '../support/world.ts';

const KEY = Buffer.from('key');
const primaryA = { version: 1, primaries: [0] };
const primaryB = { version: 2, primaries: [1], self: 1 };

/** Announces a six-byte value and sends the given chunks of it. */
async function serve(node: NodeEnd, revision: bigint, pieces: readonly string[]): Promise<void> {
  const { messageId } = node.only();
  await node.say(GOTK, messageId, GotFlag.value | GotFlag.fragmented, number(8, revision), number(6, 0), number(4, 6));
  for (const [index, piece] of pieces.entries())
    await node.say(FRAG, messageId, number(4, index * piece.length), piece);
}

/** Starts a read for which node A has sent four bytes that the caller has not consumed yet. */
async function reading() {
  const world = await ClientWorld.connected(primaryA);
  const flow: string[] = [];
  Object.assign(world.end(A).channel, { pause: () => flow.push('pause'), resume: () => flow.push('resume') });
  const read = new StreamedRead(world.client.dispatcher, KEY, TIMEOUT_MS, () => undefined);
  await world.rest();
  await serve(world.end(A), 7n, [...'abcd']);
  const all = async (): Promise<string> => {
    let text = '';
    while (text.length < 6) text += Buffer.from(await read.next());
    return text;
  };
  return { world, flow, all };
}

test('a streamed read times out if the node sends nothing more after a slow consumer has caught up', async (t) => {
  const { world, flow, all } = await reading();
  t.deepEqual(flow, ['pause']);
  const failing = t.throwsAsync(all(), { code: 'KV_DEADLINE' });
  await world.rest();
  t.deepEqual(flow, ['pause', 'resume']);
  await world.pass(2 * TIMEOUT_MS);
  await failing;
});

test('a streamed read resumes after a failover even if its consumer has paused for longer than the timeout', async (t) => {
  const { world, all } = await reading();
  await world.pass(10 * TIMEOUT_MS);
  await world.end(B).push(primaryB);
  await serve(world.end(B), 7n, ['abc', 'def']);
  t.is(await all(), 'abcdef');
});

for (const fate of ['replaced', 'deleted']) {
  test(`a streamed read fails with KV_NO_QUORUM if the new primary has ${fate} the value`, async (t) => {
    const { world, all } = await reading();
    const node = world.end(B);
    await node.push(primaryB);
    await (fate === 'replaced'
      ? serve(node, 8n, ['ABC', 'DEF'])
      : node.say(GOTK, node.only().messageId, new Uint8Array(15)));
    await t.throwsAsync(all(), { code: 'KV_NO_QUORUM' });
  });
}

/** Starts a write whose first of two chunks has reached node A. */
async function writing() {
  const world = await ClientWorld.connected(primaryA, { leaseMs: 60_000 });
  const node = world.end(A);
  const last = Promise.withResolvers<Uint8Array>();
  const ahead = [KEY];
  const pieces = { length: 2 * KEY.length, next: async () => ahead.pop() ?? last.promise };
  const written = putStreamed(world.client.dispatcher, KEY, pieces, {}, TIMEOUT_MS);
  const result = written.catch(({ code, outcome }) => `${code} ${outcome}`);
  await world.rest();
  await node.done(node.only(), ATTACHMENT);
  const { messageId } = node.only();
  const finish = async (): Promise<Asked> => {
    last.resolve(KEY);
    await world.rest();
    node.only();
    await node.say(STGD, messageId);
    return node.only();
  };
  return { world, node, last, written, result, finish };
}

test('a streamed write does not time out while it waits for its source', async (t) => {
  const { world, node, result, finish } = await writing();
  await world.pass(3 * TIMEOUT_MS);
  await node.done(await finish(), 9n);
  t.is(await result, 9n);
});

test('a streamed write discards the chunks already sent if its source stream fails', async (t) => {
  const { world, node, last, result } = await writing();
  last.reject(new KeyvalError('KV_ABORTED', 'gone'));
  await world.rest();
  t.is(await result, 'KV_ABORTED not-done');
  t.is(node.only().opcode, 'DROP');
});

for (const [when, expected] of [
  ['before', 'KV_NO_QUORUM not-done'],
  ['after', 'KV_AMBIGUOUS unknown'],
]) {
  test(`R24: if the primary changes ${when} the end of a streamed value is sent, the write fails with the error code and outcome '${expected}'`, async (t) => {
    const { world, written, result, finish } = await writing();
    if (when === 'after') await finish();
    await world.end(B).push(primaryB);
    await world.pass(500);
    t.is(world.end(B).only().opcode, 'KEEP');
    t.is(await result, `${expected}`);
    const { message } = await t.throwsAsync(written);
    t.is(message.includes('send the value again'), when === 'before', 'only an unsent write is safe to repeat');
  });
}
