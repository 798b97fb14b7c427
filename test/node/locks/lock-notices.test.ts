/** L7: WANT and WNTD: which holders are notified that another client waits for their lock, and how often. */
import test from 'ava';
import { LockMode } from '../../../src/base/lock-mode.ts';
import { Connection } from '../../../src/node/connection/connection.ts';
import { u32, write } from '../../helpers/bodies.ts';
import { decodeChunks } from '../../helpers/decode.ts';
import { FakeChannel } from '../../helpers/fake-channel.ts';
import { ManualTurn } from '../../helpers/manual-turn.ts';
import { Caller, revisionOf } from '../support/caller.ts';
import { PARTITION, PartitionWorld } from '../support/partition.ts';
import { type GrantName, sessions, type TestSession } from '../support/session.ts';

const { protectedRead, protectedWrite, exclusive, concurrentRead } = LockMode;

/** The grants of the first two sessions that acquire the lock `l`, each with its first request. */
const FIRST = { token: '9.5', sequence: 1 };
const SECOND = { token: '9.6', sequence: 1 };

function three(): [TestSession, TestSession, TestSession, PartitionWorld] {
  const world = new PartitionWorld();
  return [...(sessions(world, 'a', 'b', 'c') as [TestSession, TestSession, TestSession]), world];
}

/** Returns a client connection. By default, the client routes its requests to primaries itself. */
function listening(routes = true): Connection {
  const nobody = { frame: () => undefined, badLength: () => undefined, closed: () => undefined };
  const connection = new Connection(0, new FakeChannel(), new ManualTurn().turn, nobody, () => 0);
  connection.routes = routes;
  return connection;
}

/** Subscribes `listener` to notices about clients that wait for the given grant. */
function want<L extends Connection | Caller = Connection>(
  world: PartitionWorld,
  { attachment, hex }: TestSession,
  { token, sequence }: GrantName,
  listener: L = listening() as L,
): L {
  const payload = u32(sequence);
  const body = write({ attachment, sequence: 0, lowestUnanswered: 0, key: 'l', revision: revisionOf(token), payload });
  listener.owner = hex;
  world.primary.locks.watch(listener, 77, body, 0, body.length);
  return listener;
}

/** Returns the frames since the last call: replies as their opcode, and WNTD as token, sequence (unless 1) and mode. */
function heard({ frames }: Connection | Caller): string[] {
  const bytes = frames.buffer.slice(0, frames.length);
  frames.length = 0;
  return decodeChunks([bytes]).map(({ opcode, messageId, body }) => {
    if (opcode !== 'WNTD') return opcode;
    const frame = Buffer.from(body);
    const isIt = messageId === 0 && frame.length === 15 && frame.readUInt16BE(0) === PARTITION;
    const sequence = frame.readUInt32BE(11);
    const grant = `${frame.readUInt32BE(2)}.${frame.readUInt32BE(6)}${sequence === 1 ? '' : ` of ${sequence}`}`;
    return `${isIt ? '' : '? '}${grant} in ${frame[10]}`;
  });
}

test('a lock holder is notified once for each lock mode that other clients are waiting for', (t) => {
  const [anna, bert, carl, world] = three();
  anna.share('l', protectedRead, 0);
  const listener = want(world, anna, FIRST);
  t.deepEqual(heard(listener), ['DONE']);
  bert.share('l', protectedWrite, 1000);
  t.deepEqual(heard(listener), [`9.5 in ${protectedWrite}`]);
  carl.share('l', protectedWrite, 1000);
  t.deepEqual(heard(listener), []);
  carl.share('l', exclusive, 1000);
  t.deepEqual(heard(listener), [`9.5 in ${exclusive}`]);
});

test('a holder that blocks no waiter is not notified', (t) => {
  const [anna, bert, carl, world] = three();
  anna.share('l', protectedRead, 0);
  bert.share('l', concurrentRead, 0);
  const [reader, other] = [want(world, anna, FIRST), want(world, bert, SECOND)];
  heard(reader);
  heard(other);
  carl.share('l', protectedWrite, 1000);
  t.deepEqual(heard(reader), [`9.5 in ${protectedWrite}`]);
  t.deepEqual(heard(other), [], 'its mode is compatible with the waiter');
  t.deepEqual(carl.share('l', protectedWrite, 0), ['3 FAIL KV_LOCK_BUSY']);
  t.deepEqual(heard(reader), [], 'a request that does not wait causes no notice');
});

test('a holder that asks to be notified of waiters is told immediately about existing ones', (t) => {
  const [anna, bert, carl, world] = three();
  anna.share('l', protectedRead, 0);
  bert.share('l', protectedRead, 0);
  bert.convert('l', SECOND, protectedWrite, 1000);
  carl.lock('l', 1000);
  t.deepEqual(heard(want(world, anna, FIRST)), ['DONE', `9.5 in ${protectedWrite}`, `9.5 in ${exclusive}`]);
});

test('when a holder waits to upgrade a shared lock, the other holders are notified, but that holder is not', (t) => {
  const [anna, bert, , world] = three();
  anna.share('l', protectedRead, 0);
  bert.share('l', protectedRead, 0);
  const [other, own] = [want(world, anna, FIRST), want(world, bert, SECOND)];
  heard(other);
  heard(own);
  bert.convert('l', SECOND, exclusive, 1000);
  t.deepEqual(heard(other), [`9.5 in ${exclusive}`]);
  t.deepEqual(heard(own), []);
});

test('a holder is notified again when a new waiter arrives after the queue was empty', (t) => {
  const [anna, bert, carl, world] = three();
  anna.lock('l', 0);
  const listener = want(world, anna, FIRST);
  heard(listener);
  bert.lock('l', 1000);
  t.deepEqual(heard(listener), [`9.5 in ${exclusive}`]);
  bert.cancel('l', 1);
  carl.lock('l', 1000);
  t.deepEqual(heard(listener), [`9.5 in ${exclusive}`]);
});

test('only the holder of a lock can ask to be notified of waiters', (t) => {
  const [anna, bert, carl, world] = three();
  anna.lock('l', 0);
  t.deepEqual(heard(want(world, bert, FIRST)), ['FAIL']);
  t.deepEqual(heard(want(world, anna, { ...FIRST, token: '9.4' })), ['FAIL']);
  t.deepEqual(heard(want(world, anna, { ...FIRST, sequence: 2 })), ['FAIL']);
  const former = want(world, anna, FIRST);
  const present = want(world, anna, FIRST);
  t.deepEqual([...heard(former), ...heard(present)], ['DONE', 'DONE']);
  bert.lock('l', 1000);
  t.deepEqual(heard(former), [], 'it listens over another one');
  t.deepEqual(heard(present), [`9.5 in ${exclusive}`]);
  present.closed = true;
  carl.share('l', protectedRead, 1000);
  t.deepEqual(heard(present), []);
});

test('notifications about waiters stop when the holder releases the lock', (t) => {
  const [anna, bert, carl, world] = three();
  anna.lock('l', 0);
  const listener = want(world, anna, FIRST);
  anna.unlock('l', FIRST.token);
  bert.lock('l', 0);
  heard(listener);
  carl.lock('l', 1000);
  t.deepEqual(heard(listener), []);
});

test('a lock holder is notified of waiters only if it is a cluster-aware client with a direct connection to the primary', (t) => {
  const [anna, bert, , world] = three();
  anna.lock('l', 0);
  const own = want(world, anna, FIRST);
  const others = [want(world, anna, FIRST, listening(false)), want(world, anna, FIRST, new Caller())];
  t.deepEqual(others.map(heard), [['DONE'], ['DONE']]);
  heard(own);
  bert.lock('l', 1000);
  t.deepEqual(others.map(heard), [[], []]);
  t.deepEqual(heard(own), [`9.5 in ${exclusive}`], 'they have not taken its place');
});

test('L12: a holder that asks to be notified of waiters gets one notification for 4096 waiters', (t) => {
  const [anna, bert, , world] = three();
  anna.lock('l', 0);
  for (let wait = 0; wait < 4096; wait += 1) bert.lock('l', 1000);
  const listener = want(world, anna, FIRST);
  t.deepEqual(heard(listener), ['DONE', '9.5 in 5']);
  t.is(listener.units, 0);
});

test("L12: cancelling or retrying a request in a long lock queue costs the connection no extra share of the node's processing time", (t) => {
  const [anna, bert, , world] = three();
  const { locks } = world.primary.state;
  anna.lock('l', 0);
  for (let wait = 0; wait < 4096; wait += 1) bert.lock('l', 1000);
  for (let held = 0; held < 4096; held += 1) anna.share('n', LockMode.null, 0);
  for (const session of [anna, bert]) session.caller.units = 0;
  bert.cancel('l', 4000);
  bert.lock('l', 1000, { sequence: 2, lowestUnanswered: 3 });
  anna.cancel('n', 4000);
  want(world, anna, FIRST, anna.caller);
  t.deepEqual([anna.caller.units, bert.caller.units], [0, 0]);
  t.deepEqual([locks.size, locks.waiting], [2, 4095]);
});

test('a node stops tracking a connection for waiter notifications once it closes or the lock is released', (t) => {
  for (const isClosed of [true, false]) {
    const [anna, bert, carl, world] = three();
    anna.lock('l', 0);
    const listener = want(world, anna, FIRST);
    let looks = 0;
    const closed = (): boolean => {
      looks += 1;
      return isClosed;
    };
    Object.defineProperty(listener, 'closed', { get: closed });
    if (!isClosed) anna.unlock('l', FIRST.token);
    world.pass(1);
    looks = 0;
    bert.lock('l', 1000); // If the lock is free, this reuses the slot of the released request.
    carl.lock('l', 1000);
    t.is(looks, 0, 'nobody knows of it any more');
  }
});
