/** L8: lock-and-fetch and store-and-release on the primary of a partition. */
import test from 'ava';
import { FETCH, STORE, UPLOADED, uploadReference } from '../../helpers/bodies.ts';
import { PartitionWorld } from '../support/partition.ts';
import { sessions, type TestSession } from '../support/session.ts';

interface Two {
  readonly world: PartitionWorld;
  readonly anna: TestSession;
  readonly bert: TestSession;
}

/** Anna's attachment is 9.2, Bert's 9.3. */
function two(backups = 0): Two {
  const world = new PartitionWorld({ backups });
  const [anna, bert] = sessions(world, 'a', 'b') as [TestSession, TestSession];
  return { world, anna, bert };
}

const fetching = { flags: FETCH };

function storing(value: string): { flags: number; payload: Uint8Array } {
  return { flags: STORE, payload: Buffer.from(value) };
}

test('L8: a lock request can ask for the value of the key to be returned with the lock', (t) => {
  const { anna, bert } = two();
  t.deepEqual(anna.lock('l', 0, fetching), ['2 LKDK 9.4, nothing']);
  anna.put('l', 'value');
  t.deepEqual(anna.unlock('l', '9.4'), ['4 DONE applied 9.6']);
  t.deepEqual(bert.lock('l', 0, fetching), ["2 LKDK 9.7, 'value' 9.5"]);
  bert.unlock('l', '9.7');
  t.deepEqual(bert.lock('l', 0), ['4 LKDK 9.9'], 'only for those who ask for it');
});

test('L8: a value that is written atomically with a lock release reaches the next waiter', (t) => {
  const { anna, bert } = two();
  anna.lock('l', 0);
  t.deepEqual(bert.lock('l', 1000, fetching), ['2 WAIT']);
  t.deepEqual(anna.unlock('l', '9.4', storing('next')), ['3 DONE applied 9.6']);
  t.deepEqual(bert.read(), ["2 LKDK 9.6, 'next' 9.6"]);
  t.deepEqual(bert.get('l'), ["3 GOTK 'next' 9.6"]);
});

test('L8: a release with a wrong session or token stores no value', (t) => {
  const { anna, bert } = two();
  anna.put('l', 'before');
  anna.lock('l', 0);
  t.deepEqual(bert.unlock('l', '9.5', storing('not his')), ['2 FAIL KV_NOT_HELD']);
  t.deepEqual(anna.unlock('l', '9.4', storing('old token')), ['4 FAIL KV_NOT_HELD']);
  t.deepEqual(anna.get('l'), ["5 GOTK 'before' 9.4"]);
  t.deepEqual(anna.unlock('l', '9.5', storing('')), ['6 DONE applied 9.8']);
  t.deepEqual(anna.get('l'), ["7 GOTK '' 9.8"], 'a value of no bytes is one');
  t.deepEqual(anna.unlock('l', '9.5', storing('twice')), ['8 FAIL KV_NOT_HELD']);
});

test('L8: a value that is stored with a release can have a TTL', (t) => {
  const { anna } = two();
  anna.lock('l', 0);
  anna.unlock('l', '9.4', { ...storing('short'), span: 500 });
  t.regex(anna.get('l').join(), /'short' 9\.5 for 500/);
});

test('L8: a lock release and the value that is written with it commit together on every replica', (t) => {
  const { world, anna } = two(1);
  anna.lock('l', 0);
  world.settle();
  anna.read();
  t.deepEqual(anna.unlock('l', '9.4', storing('v')), []);
  t.is(world.primary.state.keys.size, 0);
  t.is(world.primary.state.locks.size, 1, 'held until it is committed');
  world.settle();
  t.deepEqual(anna.read(), ['3 DONE applied 9.5']);
  world.settle();
  for (const state of [world.primary.state, world.backups[0]?.replica.state]) {
    t.is(state?.keys.size, 1);
    t.is(state?.locks.size, 0);
  }
});

test('L8, R22: retrying a lock release that writes a value does not write the value twice', (t) => {
  const { anna, bert } = two();
  anna.lock('l', 0, { ...fetching, sequence: 7, lowestUnanswered: 1 });
  anna.put('l', 'since', { sequence: 8, lowestUnanswered: 1 });
  t.deepEqual(anna.lock('l', 0, { ...fetching, sequence: 7, lowestUnanswered: 1 }), ["4 LKDK 9.4, 'since' 9.5"]);
  anna.unlock('l', '9.4', { ...storing('mine'), sequence: 9, lowestUnanswered: 1 });
  bert.put('l', 'later');
  t.deepEqual(anna.unlock('l', '9.4', { ...storing('mine'), sequence: 9, lowestUnanswered: 1 }), [
    '6 DONE applied 9.6',
  ]);
  t.deepEqual(anna.get('l'), ["7 GOTK 'later' 9.7"]);
  t.deepEqual(
    anna.lock('l', 0, { ...fetching, sequence: 7, lowestUnanswered: 1 }),
    ['8 LKDK 9.4'],
    'a grant that is over',
  );
});

test("L8, L5: when a queued lock request is retried with the option to also read the locked key, the reply that grants the lock includes the key's value", (t) => {
  const { anna, bert } = two();
  anna.lock('l', 0);
  bert.lock('l', 60_000, { sequence: 5, lowestUnanswered: 5 });
  t.deepEqual(bert.lock('l', 60_000, { ...fetching, sequence: 5, lowestUnanswered: 5 }), ['3 WAIT']);
  anna.unlock('l', '9.4', storing('v'));
  t.deepEqual(bert.read(), ["3 LKDK 9.6, 'v' 9.6"]);
});

test('L8: a large value can be written with a lock release, but is not sent to the next holder', (t) => {
  const { world, anna, bert } = two();
  anna.lock('l', 0);
  const large = new Uint8Array(100_000).fill(1);
  world.uploads.set(5, large);
  const uploaded = { flags: STORE | UPLOADED, payload: uploadReference(5, large.length) };
  t.deepEqual(bert.unlock('l', '9.4', uploaded), ['2 FAIL KV_NOT_HELD']);
  world.uploads.set(6, large);
  const again = { flags: STORE | UPLOADED, payload: uploadReference(6, large.length) };
  t.deepEqual(anna.unlock('l', '9.4', again), ['3 DONE applied 9.6']);
  t.deepEqual(bert.lock('l', 0, fetching), ['3 LKDK 9.7, ask for it']);
});

test('L8, R23: an expired value is not returned with the lock', (t) => {
  const { world, anna } = two();
  anna.put('l', 'v', { span: 100 });
  world.nowMs += 100;
  const lines = anna.lock('l', 0, fetching).join();
  t.regex(lines, /LKDK 9\.\d, (nothing|ask for it)/);
});

test('L8: when a session ends and its locks go to many waiters that also asked to read the locked keys, the replies include only about 1 MiB of values', (t) => {
  const { world, anna, bert } = two();
  const keys = Array.from({ length: 40 }, (_, index) => `l${index}`);
  for (const key of keys) {
    anna.put(key, 'x'.repeat(60_000));
    anna.lock(key, 0);
    bert.lock(key, 1000, fetching);
  }
  world.primary.sessions.leave(anna.id);
  world.settle();
  const lines = bert.read();
  t.is(lines.length, keys.length);
  const brought = lines.filter((line) => line.length > 60_000).length;
  t.is(brought, Math.ceil((1024 * 1024) / 60_100));
  t.is(lines.filter((line) => line.endsWith('ask for it')).length, keys.length - brought);
});
