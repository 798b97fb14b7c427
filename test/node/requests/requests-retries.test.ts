/** R22: a request that is sent again takes effect once. */
import test from 'ava';
import { startNode } from '../../../src/index.ts';
import * as bodies from '../../helpers/bodies.ts';
import { RawClient, type RawFrame } from '../../helpers/raw-client.ts';
import { codeIn, nextMessageId, partitionOf, RawSession, revisionIn } from '../../helpers/raw-session.ts';

const PARTITIONS = 4;
const WINDOW = 4096;
const node = await startNode({ port: 0, logLevel: 'silent', partitions: PARTITIONS });
await node.ready();
const client = await RawClient.login(node.address);

test.after.always(async () => {
  client.destroy();
  await node.close();
});

async function storedAt(key: string): Promise<string> {
  const { body } = await client.request('GETK', nextMessageId(), bodies.getk(key));
  return body.toString('utf8', 15);
}

/** Sends the same body twice, under different message IDs. */
async function twice(opcode: string, body: Buffer): Promise<[RawFrame, RawFrame]> {
  const first = await client.request(opcode, nextMessageId(), body);
  return [first, await client.request(opcode, nextMessageId(), body)];
}

test('a retried increment is applied once and returns the same reply', async (t) => {
  const session = new RawSession(client, PARTITIONS);
  const [first, second] = await twice('INCR', await session.body({ key: 'once', payload: bodies.i64(5n) }));
  t.is(first.opcode, 'DONE');
  t.deepEqual(second.body, first.body);
  t.is(await storedAt('once'), '5');
});

test('a pipelined duplicate increment is applied once, and the later attempt gets the result', async (t) => {
  const session = new RawSession(client, PARTITIONS);
  const body = await session.body({ key: 'joined', payload: bodies.i64(5n) });
  const [first, second] = [nextMessageId(), nextMessageId()];
  client.sendBytes(Buffer.concat([bodies.frame('INCR', first, body), bodies.frame('INCR', second, body)]));
  t.is((await client.reply(second)).body.readBigInt64BE(9), 5n);
  t.is(await storedAt('joined'), '5');
});

test('a retry on another connection is deduplicated', async (t) => {
  const session = new RawSession(client, PARTITIONS);
  const body = await session.body({ key: 'elsewhere', payload: bodies.i64(5n) });
  const first = await client.request('INCR', nextMessageId(), body);
  const other = await RawClient.login(node.address, { owner: bodies.OWNER });
  t.deepEqual((await other.request('INCR', nextMessageId(), body)).body, first.body);
  t.is(await storedAt('elsewhere'), '5');
  other.destroy();
});

test('a retried put does not overwrite a later write', async (t) => {
  const [one, other] = [new RawSession(client, PARTITIONS), new RawSession(client, PARTITIONS)];
  const body = await one.body({ key: 'overtaken', payload: 'first' });
  const first = await client.request('PUTK', nextMessageId(), body);
  await other.write('PUTK', { key: 'overtaken', payload: 'second' });
  t.deepEqual((await client.request('PUTK', nextMessageId(), body)).body, first.body);
  t.is(await storedAt('overtaken'), 'second');
});

test('a retried compare-and-set returns its original success', async (t) => {
  const session = new RawSession(client, PARTITIONS);
  const body = await session.body({ key: 'won', flags: bodies.IF_REVISION, revision: 0n, payload: 'x' });
  const [first, second] = await twice('CASK', body);
  t.is(first.body.readUInt8(0), 1);
  t.deepEqual(second.body, first.body);
});

test('a retried delete returns its original reply', async (t) => {
  const session = new RawSession(client, PARTITIONS);
  await session.write('PUTK', { key: 'deleted', payload: 'x' });
  const [first, second] = await twice('DELK', await session.body({ key: 'deleted' }));
  t.not(revisionIn(first), 0n);
  t.deepEqual(second.body, first.body);
});

test('a retry returns the recorded error even if the request would now succeed', async (t) => {
  const session = new RawSession(client, PARTITIONS);
  await session.write('PUTK', { key: 'no number', payload: 'x' });
  const body = await session.body({ key: 'no number', payload: bodies.i64(1n) });
  t.is(codeIn(await client.request('INCR', nextMessageId(), body)), 'KV_NOT_INTEGER');
  await new RawSession(client, PARTITIONS).write('PUTK', { key: 'no number', payload: '1' });
  t.is(codeIn(await client.request('INCR', nextMessageId(), body)), 'KV_NOT_INTEGER');
});

test('a request that was rejected before it was logged is executed when it is retried', async (t) => {
  const session = new RawSession(client, PARTITIONS);
  const attachment = await session.attachment('anew');
  const parts = { attachment, sequence: 1, key: 'anew', payload: bodies.i64(1n) };
  const late = bodies.write({ ...parts, timeLeftMs: 0 });
  t.is(codeIn(await client.request('INCR', nextMessageId(), late)), 'KV_DEADLINE');
  t.is((await client.request('INCR', nextMessageId(), bodies.write(parts))).opcode, 'DONE');
});

test('a retry fails with KV_AMBIGUOUS if the client has already acknowledged the reply', async (t) => {
  const session = new RawSession(client, PARTITIONS);
  const attachment = await session.attachment('forgotten');
  const increment = (sequence: number, lowestUnanswered: number): Promise<RawFrame> => {
    const body = bodies.write({ attachment, sequence, lowestUnanswered, key: 'forgotten', payload: bodies.i64(1n) });
    return client.request('INCR', nextMessageId(), body);
  };
  t.is((await increment(1, 1)).opcode, 'DONE');
  t.is((await increment(2, 2)).opcode, 'DONE');
  t.is(codeIn(await increment(1, 2)), 'KV_AMBIGUOUS');
  t.is(await storedAt('forgotten'), '2');
});

test('once a client has confirmed all replies up to a sequence number, a later request cannot lower that number', async (t) => {
  const session = new RawSession(client, PARTITIONS);
  const attachment = await session.attachment('back');
  const put = (sequence: number, lowestUnanswered: number): Promise<RawFrame> =>
    client.request(
      'PUTK',
      nextMessageId(),
      bodies.write({ attachment, sequence, lowestUnanswered, key: 'back', payload: 'x' }),
    );
  await put(10, 10);
  t.is((await put(11, 1)).opcode, 'DONE');
  t.is(codeIn(await put(9, 1)), 'KV_AMBIGUOUS');
});

test('requests that arrive out of order or repeatedly are each applied once', async (t) => {
  const session = new RawSession(client, PARTITIONS);
  const attachment = await session.attachment('order');
  const replies: string[] = [];
  for (const sequence of [3, 1, 2, 1, 3]) {
    const body = bodies.write({ attachment, sequence, lowestUnanswered: 1, key: 'order', payload: bodies.i64(1n) });
    replies.push((await client.request('INCR', nextMessageId(), body)).body.toString('hex', 9));
  }
  t.deepEqual(
    replies.map((sum) => Number.parseInt(sum, 16)),
    [1, 2, 3, 2, 1],
  );
});

test('sequence numbers wrap around at 32 bits', async (t) => {
  const session = new RawSession(client, PARTITIONS);
  const attachment = await session.attachment('round');
  const increment = (sequence: number, lowestUnanswered: number): Promise<RawFrame> => {
    const body = bodies.write({ attachment, sequence, lowestUnanswered, key: 'round', payload: bodies.i64(1n) });
    return client.request('INCR', nextMessageId(), body);
  };
  // Less than half of the numbers lie ahead of the lowest unanswered sequence: three steps reach the last ones.
  for (const step of [0x7fff_0000, 0xfffe_0000, 0xffff_fffe]) t.is((await increment(step, step)).opcode, 'DONE');
  for (const sequence of [0xffff_ffff, 0, 1]) t.is((await increment(sequence, 0xffff_fffe)).opcode, 'DONE');
  t.is((await increment(0, 0xffff_fffe)).body.readBigInt64BE(9), 5n);
  t.is(codeIn(await increment(0xffff_fffd, 0xffff_fffe)), 'KV_AMBIGUOUS');
});

test('a request fails with KV_OVERLOADED if its sequence number is too far ahead of the oldest pending one', async (t) => {
  const session = new RawSession(client, PARTITIONS);
  const attachment = await session.attachment('ahead');
  const put = (sequence: number, lowestUnanswered: number): Promise<RawFrame> =>
    client.request(
      'PUTK',
      nextMessageId(),
      bodies.write({ attachment, sequence, lowestUnanswered, key: 'ahead', payload: 'x' }),
    );
  t.is((await put(1, 1)).opcode, 'DONE');
  t.is((await put(WINDOW, 1)).opcode, 'DONE');
  t.is(codeIn(await put(WINDOW + 1, 1)), 'KV_OVERLOADED');
  t.is((await put(WINDOW + 1, 2)).opcode, 'DONE');
});

test('a write with an unknown session handle fails with KV_NO_SESSION', async (t) => {
  const session = new RawSession(client, PARTITIONS);
  const attachment = await session.attachment('unknown');
  for (const wrong of [0n, attachment + 1_000_000n, attachment + (1n << 32n), 2n ** 64n - 1n]) {
    const body = bodies.write({ attachment: wrong, sequence: 1, key: 'unknown', payload: 'x' });
    t.is(codeIn(await client.request('PUTK', nextMessageId(), body)), 'KV_NO_SESSION');
  }
  t.is(await storedAt('unknown'), '');
});

test('a retry after its session has closed fails with KV_NO_SESSION', async (t) => {
  const session = new RawSession(client, PARTITIONS);
  const body = await session.body({ key: 'ended', payload: bodies.i64(1n) });
  await client.request('INCR', nextMessageId(), body);
  t.is((await session.close()).opcode, 'KEPT');
  t.is(codeIn(await client.request('INCR', nextMessageId(), body)), 'KV_NO_SESSION');
  t.is(await storedAt('ended'), '1');
});

test('registering a session again returns the same handle unless the session was closed in between', async (t) => {
  const session = new RawSession(client, PARTITIONS);
  const partition = partitionOf('again', PARTITIONS);
  const attach = bodies.attach({ partition, session: session.id });
  const first = await session.attachment('again');
  t.is(revisionIn(await client.request('ATCH', nextMessageId(), attach)), first);
  await session.close();
  t.true(revisionIn(await client.request('ATCH', nextMessageId(), attach)) > first);
});

test('the reply to a session renewal lists only the partitions that know the session, while the reply to a close lists all requested partitions', async (t) => {
  const session = new RawSession(client, PARTITIONS);
  const partition = partitionOf('kept', PARTITIONS);
  await session.attachment('kept');
  const all = [0, 1, 2, 3];
  const named = async (opcode: string): Promise<number[]> => {
    const { body } = await client.request(opcode, nextMessageId(), bodies.keep(session.id, all));
    return all.slice(0, body.readUInt16BE(0)).map((_, index) => body.readUInt16BE(2 + 2 * index));
  };
  t.deepEqual(await named('KEEP'), [partition]);
  t.deepEqual(await named('CLOS'), all, 'where it is unknown it has left already');
  t.deepEqual(await named('KEEP'), []);
});

test('a session expires if its lease is not renewed', async (t) => {
  const partition = partitionOf('lease', PARTITIONS);
  const { id } = new RawSession(client, PARTITIONS);
  const attached = await client.request(
    'ATCH',
    nextMessageId(),
    bodies.attach({ partition, session: id, leaseMs: 100 }),
  );
  const body = bodies.write({ attachment: revisionIn(attached), sequence: 1, key: 'lease', payload: 'x' });
  let stored = '';
  for (let answer = ''; answer !== 'KV_NO_SESSION';) {
    answer = codeIn(await client.request('PUTK', nextMessageId(), body));
    if (answer === 'DONE') stored = 'x'; // On a busy machine, the lease may expire before the first write.
  }
  t.is(await storedAt('lease'), stored);
});
