/** LCKK, ULKK, CNCL and WAIT over real sockets. */
import test from 'ava';
import { startNode } from '../../../src/index.ts';
import * as bodies from '../../helpers/bodies.ts';
import { RawClient, type RawFrame } from '../../helpers/raw-client.ts';
import { codeIn, nextMessageId, RawSession, revisionIn } from '../../helpers/raw-session.ts';

const PARTITIONS = 4;
/** The largest wait time, which means no timeout. */
const FOREVER_MS = 2 ** 48 - 1;
const node = await startNode({ port: 0, logLevel: 'silent', partitions: PARTITIONS });
await node.ready();
const client = await RawClient.login(node.address);

test.after.always(async () => {
  client.destroy();
  await node.close();
});

function newSession(): RawSession {
  return new RawSession(client, PARTITIONS);
}

/** Acquires a free lock and returns its token. */
async function taken(session: RawSession, key: string): Promise<bigint> {
  const reply = await session.write('LCKK', { key });
  if (reply.opcode !== 'LKDK') throw new Error(codeIn(reply));
  return revisionIn(reply);
}

/** Queues for a lock that is held. */
async function queued(session: RawSession, key: string, span = FOREVER_MS): Promise<{ id: number; body: Buffer }> {
  const id = nextMessageId();
  const body = await session.body({ key, span });
  client.send('LCKK', id, body);
  const reply = await client.reply(id);
  if (reply.opcode !== 'WAIT') throw new Error(codeIn(reply));
  return { id, body };
}

function release(session: RawSession, key: string, token: bigint): Promise<RawFrame> {
  return session.write('ULKK', { key, revision: token });
}

test('an exclusive lock is refused while another session holds it, and is granted after its release', async (t) => {
  const [one, other] = [newSession(), newSession()];
  const token = await taken(one, 'free');
  t.is(codeIn(await other.write('LCKK', { key: 'free' })), 'KV_LOCK_BUSY');
  t.is((await release(one, 'free', token)).opcode, 'DONE');
  t.true((await taken(other, 'free')) > token, 'tokens grow');
});

test('L13: a lock request fails with KV_BAD_REQUEST if its lock-delay (how long the lock stays unavailable after it expires) exceeds one hour', async (t) => {
  const session = newSession();
  const [longest, longer] = [3_600_000, 3_600_001].map((delayMs) => bodies.lockOf(5, { delayMs }));
  for (const span of [0, FOREVER_MS]) {
    const refusal = await session.write('LCKK', { key: 'delayed', span, payload: longer as Buffer });
    t.is(codeIn(refusal), 'KV_BAD_REQUEST');
    t.regex(refusal.body.toString(), /lock-delay for 'delayed' must be from 0 to 3600000 ms, got 3600001 ms/);
  }
  const token = revisionIn(await session.write('LCKK', { key: 'delayed', payload: longest as Buffer }));
  const down = { key: 'delayed', revision: token, payload: bodies.conversionOf(3, 0) };
  t.is((await session.write('LCKK', down)).opcode, 'LKDK', 'of a conversion these bytes are no delay');
});

test('acquiring a lock does not create a value for its key', async (t) => {
  await taken(newSession(), 'no value');
  const { body } = await client.request('GETK', nextMessageId(), bodies.getk('no value'));
  t.is(body.readUInt8(0), 0);
});

test('queued lock requests get an interim WAIT reply, and are then granted in FIFO order', async (t) => {
  const [holder, first, second] = [newSession(), newSession(), newSession()];
  const token = await taken(holder, 'line');
  const [one, other] = [await queued(first, 'line'), await queued(second, 'line')];
  await release(holder, 'line', token);
  const granted = await client.reply(one.id);
  t.is(granted.opcode, 'LKDK');
  t.true(revisionIn(granted) > token);
  await release(first, 'line', revisionIn(granted));
  t.true(revisionIn(await client.reply(other.id)) > revisionIn(granted));
});

test('a queued lock request fails with KV_LOCK_BUSY when it times out', async (t) => {
  const holder = newSession();
  await taken(holder, 'short');
  const { id } = await queued(newSession(), 'short', 1);
  t.is(codeIn(await client.reply(id)), 'KV_LOCK_BUSY');
});

test('a lock is not re-entrant', async (t) => {
  const session = newSession();
  const token = await taken(session, 'again');
  t.is(codeIn(await session.write('LCKK', { key: 'again' })), 'KV_LOCK_BUSY');
  const { id } = await queued(session, 'again');
  await release(session, 'again', token);
  t.is((await client.reply(id)).opcode, 'LKDK');
});

test('a lock can be released only by its holder with the right token', async (t) => {
  const [holder, other] = [newSession(), newSession()];
  const token = await taken(holder, 'mine');
  t.is(codeIn(await release(other, 'mine', token)), 'KV_NOT_HELD');
  t.is(codeIn(await release(holder, 'mine', token + 1n)), 'KV_NOT_HELD');
  t.is(codeIn(await release(holder, 'never locked', token)), 'KV_NOT_HELD');
  t.is(codeIn(await other.write('LCKK', { key: 'mine' })), 'KV_LOCK_BUSY', 'nothing has changed');
  t.is((await release(holder, 'mine', token)).opcode, 'DONE');
  t.is(codeIn(await release(holder, 'mine', token)), 'KV_NOT_HELD');
});

test('a retried lock request returns the same fencing token', async (t) => {
  const session = newSession();
  const body = await session.body({ key: 'granted', span: FOREVER_MS });
  const first = await client.request('LCKK', nextMessageId(), body);
  const second = await client.request('LCKK', nextMessageId(), body);
  t.is(first.opcode, 'LKDK');
  t.deepEqual(second.body, first.body);
});

test('a queued lock request can be resumed on a new connection, even after later requests have completed', async (t) => {
  const [holder, waiter] = [newSession(), newSession()];
  const token = await taken(holder, 'moved');
  const { body } = await queued(waiter, 'moved');
  await waiter.write('PUTK', { key: '{moved}', payload: 'the lowest unanswered sequence passes' });
  const other = await RawClient.login(node.address, { owner: bodies.OWNER });
  t.is((await other.request('LCKK', 5, body)).opcode, 'WAIT');
  await release(holder, 'moved', token);
  const granted = await other.reply(5);
  t.is(granted.opcode, 'LKDK');
  const again = await other.request('LCKK', 6, body);
  t.deepEqual(again.body, granted.body, 'granted meanwhile: the same token');
  other.destroy();
});

test('a queued lock request fails with KV_LOCK_BUSY when it is cancelled, and the next waiter moves up', async (t) => {
  const [holder, waiter, next] = [newSession(), newSession(), newSession()];
  const token = await taken(holder, 'cancelled');
  const { id, body } = await queued(waiter, 'cancelled');
  const later = await queued(next, 'cancelled');
  const cancel = await waiter.body({ key: 'cancelled', payload: body.subarray(12, 16) });
  t.is((await client.request('CNCL', nextMessageId(), cancel)).opcode, 'DONE');
  t.is(codeIn(await client.reply(id)), 'KV_LOCK_BUSY');
  t.is((await client.request('CNCL', nextMessageId(), cancel)).opcode, 'DONE', 'again: nothing to end');
  await release(holder, 'cancelled', token);
  t.is((await client.reply(later.id)).opcode, 'LKDK', 'the next in line');
});

test('cancelling a lock request that was already granted releases the lock', async (t) => {
  const [holder, next] = [newSession(), newSession()];
  const body = await holder.body({ key: 'late', span: FOREVER_MS });
  await client.request('LCKK', nextMessageId(), body);
  const { id } = await queued(next, 'late');
  const cancel = await holder.body({ key: 'late', payload: body.subarray(12, 16) });
  t.is((await client.request('CNCL', nextMessageId(), cancel)).opcode, 'DONE');
  t.is((await client.reply(id)).opcode, 'LKDK');
});

test('when a session ends, its locks go to the next waiters and its queued requests fail', async (t) => {
  const [holder, waiter, next] = [newSession(), newSession(), newSession()];
  await taken(holder, 'ends');
  const first = await queued(waiter, 'ends');
  const second = await queued(next, 'ends');
  await waiter.close();
  t.is(codeIn(await client.reply(first.id)), 'KV_NO_SESSION');
  await holder.close();
  t.is((await client.reply(second.id)).opcode, 'LKDK');
});

test('a session retains its locks when its connection breaks', async (t) => {
  const other = await RawClient.login(node.address);
  const holder = new RawSession(other, PARTITIONS);
  t.is((await holder.write('LCKK', { key: 'keeps' })).opcode, 'LKDK');
  other.destroy();
  await other.closed;
  t.is(codeIn(await newSession().write('LCKK', { key: 'keeps' })), 'KV_LOCK_BUSY');
});
