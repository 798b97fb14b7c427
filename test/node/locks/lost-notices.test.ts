/** LOST: which holders are notified that their lock was broken, and on which connection. */
import test, { type ExecutionContext } from 'ava';
import type { Client, RunningNode } from '../../../src/index.ts';
import { keep } from '../../helpers/bodies.ts';
import { connect } from '../../helpers/connect.ts';
import { readyNode } from '../../helpers/node.ts';
import { RawClient, type RawFrame } from '../../helpers/raw-client.ts';
import { nextMessageId, partitionOf, RawSession, revisionIn } from '../../helpers/raw-session.ts';

const PARTITIONS = 4;
const ROUTES = 1;

interface Holding {
  readonly node: RunningNode;
  readonly operator: Client;
  readonly holder: RawClient;
  readonly session: RawSession;
  readonly token: bigint;
}

/** Starts a node on which a raw client holds the lock `job`. */
async function holding(t: ExecutionContext, flags: number): Promise<Holding> {
  const node = await readyNode(t, { partitions: PARTITIONS });
  const operator = await connect([node.address]);
  const holder = await RawClient.login(node.address, { flags });
  t.teardown(async () => {
    holder.destroy();
    await operator.close();
  });
  const session = new RawSession(holder, PARTITIONS);
  const token = revisionIn(await session.write('LCKK', { key: 'job' }));
  return { node, operator, holder, session, token };
}

function renew(client: RawClient, { id }: RawSession): Promise<RawFrame> {
  return client.request('KEEP', nextMessageId(), keep(id, [partitionOf('job', PARTITIONS)]));
}

/** Returns the LOST frames that arrive before the reply to a PING. */
async function unasked(client: RawClient): Promise<RawFrame[]> {
  const id = nextMessageId();
  client.send('PING', id);
  const frames: RawFrame[] = [];
  for (let frame = await client.next(); frame.opcode !== 'PONG'; frame = await client.next()) frames.push(frame);
  return frames.filter(({ opcode }) => opcode === 'LOST');
}

function isLost(t: ExecutionContext, frames: readonly RawFrame[], token: bigint): void {
  t.is(frames.length, 1);
  const [{ messageId, body }] = frames as [RawFrame];
  t.is(messageId, 0);
  t.is(body.length, 11);
  t.is(body.readUInt16BE(0), partitionOf('job', PARTITIONS));
  t.is(body.readBigUInt64BE(2), token);
  t.is(body[10], 1);
}

test('a holder receives a LOST message when its lock is forcibly released', async (t) => {
  const { operator, holder, token } = await holding(t, ROUTES);
  await operator.admin().breakLock('job');
  isLost(t, await unasked(holder), token);
});

test('a client that does not route requests to primaries itself gets no LOST message after a forced release', async (t) => {
  const { operator, holder, session } = await holding(t, 0);
  await operator.admin().breakLock('job');
  t.deepEqual(await unasked(holder), []);
  await renew(holder, session);
  t.deepEqual(await unasked(holder), []);
});

test('a session that moves to another connection receives only the newest of its many LOST messages, twice', async (t) => {
  const { node, operator, holder, session } = await holding(t, ROUTES);
  let token = 0n;
  for (let count = 0; count < 100; count += 1) {
    await operator.admin().breakLock('job');
    await unasked(holder);
    if (count < 99) token = revisionIn(await session.write('LCKK', { key: 'job' }));
  }
  const again = await RawClient.login(node.address, { flags: ROUTES });
  t.teardown(() => again.destroy());
  await renew(again, session);
  const frames = await unasked(again);
  t.is(frames.length, 2);
  for (const frame of frames) isLost(t, [frame], token);
});

test('a holder receives one LOST message when it reconnects after its lock was forcibly released', async (t) => {
  const { node, operator, holder, session, token } = await holding(t, ROUTES);
  const { lock } = await operator.admin().lock('job');
  t.regex(lock?.holders[0]?.from ?? '', /^127\.0\.0\.1:/);
  holder.destroy();
  await holder.closed;
  while ((await operator.admin().lock('job')).lock?.holders[0]?.from !== null);
  await operator.admin().breakLock('job');
  const again = await RawClient.login(node.address, { flags: ROUTES });
  t.teardown(() => again.destroy());
  t.is((await renew(again, session)).opcode, 'KEPT');
  isLost(t, await unasked(again), token);
  await renew(again, session);
  t.deepEqual(await unasked(again), []);
});
