/** L14: locks that an operator breaks, and the record of lost locks on every replica. */

import test, { type ExecutionContext } from 'ava';
import { ByteWriter } from '../../../src/base/byte-writer.ts';
import { type Loss, LossCause, Losses } from '../../../src/lock/losses.ts';
import { lockPayload, WriteFlag } from '../../../src/protocol/write.ts';
import { isEntry } from '../../../src/state/entry-check.ts';
import { Part } from '../../../src/state/snapshot/layout.ts';
import { LossLoader, writeLosses } from '../../../src/state/snapshot/loss-parts.ts';
import { revisionOf } from '../support/caller.ts';
import { PartitionWorld } from '../support/partition.ts';
import { sessions, TestSession } from '../support/session.ts';

const JOB = Buffer.from('job');

/** Acquires the lock, and returns its token as `epoch.operation`. */
function take(world: PartitionWorld, session: TestSession, key = 'job', options = {}): string {
  const atOnce = session.lock(key, 60_000, options);
  world.settle();
  const [, token = ''] = /LKDK (\S+)/.exec([...atOnce, ...session.read()].join()) ?? [];
  return token;
}

/** Breaks the grants with these tokens. Returns an array that later receives the result. */
function broken(world: PartitionWorld, tokens: readonly string[], key = 'job'): (Loss[] | null)[] {
  const told: (Loss[] | null)[] = [];
  const named = new Set(tokens.map((token) => `${revisionOf(token)}`));
  const begun = world.primary.locks.breaks.begin(Buffer.from(key), named, 'ops:1', (losses) =>
    told.push(losses === null ? null : [...losses]),
  );
  return begun ? told : [[]];
}

function causes(world: PartitionWorld, member: number): string[] {
  return [...world.keptBy(member).state.losses.from(0)].map(
    ({ cause, key, name, by }) => `${cause} ${Buffer.from(key)} ${name} ${by}`,
  );
}

function isSameEverywhere(t: ExecutionContext, world: PartitionWorld): void {
  world.settle();
  const [first, ...others] = world.replicas.map(({ state }) => [...state.losses.from(0)]);
  for (const other of others) t.deepEqual(other, first);
}

test('a forced release passes the lock to the next waiter once it commits', (t) => {
  const world = new PartitionWorld({ backups: 2 });
  const [anna, bert] = sessions(world, 'a', 'b') as [TestSession, TestSession];
  const token = take(world, anna);
  bert.lock('job', 60_000);
  world.settle();
  bert.read();
  const told = broken(world, [token]);
  t.deepEqual(told, [], 'it is not committed yet');
  world.settle();
  t.is(told.length, 1);
  t.like(told[0]?.[0], { cause: LossCause.broken, name: `host:${anna.hex}`, by: 'ops:1', session: anna.hex });
  t.regex(bert.read().join(), /LKDK/);
  anna.unlock('job', token);
  world.settle();
  t.regex(anna.read().join(), /KV_NOT_HELD/);
  isSameEverywhere(t, world);
  t.deepEqual(causes(world, 2), [`${LossCause.broken} job host:${anna.hex} ops:1`]);
});

test('a forced release affects only the holder with the given fencing token', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const [anna, bert] = sessions(world, 'a', 'b') as [TestSession, TestSession];
  const read = { payload: lockPayload(3, 0, 0, 'reads') };
  const first = take(world, anna, 'job', read);
  const second = take(world, bert, 'job', read);
  t.not(first, second);
  t.deepEqual(broken(world, ['9.99']), [[]]);
  const told = broken(world, [second]);
  world.settle();
  t.deepEqual(
    told[0]?.map(({ session, label }) => [session, label]),
    [[bert.hex, 'reads']],
  );
  const { locks } = world.primary.state;
  const held = locks.firstGranted(locks.find(JOB, 0, 3));
  t.true(locks.requests.hasToken(held, 9, Number(first.split('.')[1])));
  t.is(locks.grantedAfter(held), -1);
});

test("a forced release also cancels the holder's pending change of lock mode", (t) => {
  const world = new PartitionWorld();
  const [anna, bert] = sessions(world, 'a', 'b') as [TestSession, TestSession];
  const read = { payload: lockPayload(3, 0, 0, '') };
  const token = take(world, anna, 'job', read);
  take(world, bert, 'job', read);
  const conversion = Buffer.from([5, 0, 0, 0, 1]);
  anna.lock('job', 60_000, { revision: token, payload: conversion });
  t.is(world.primary.state.locks.waiting, 1);
  broken(world, [token]);
  const { locks } = world.primary.state;
  t.is(locks.waiting, 0);
  t.is(locks.requests.attachment(locks.firstGranted(locks.find(JOB, 0, 3))), 1);
});

/** Anna holds a read lock and converts it to exclusive, while Bert waits. The conversion is not committed yet. */
function converting(): { world: PartitionWorld; anna: TestSession; bert: TestSession; token: string } {
  const world = new PartitionWorld({ backups: 1 });
  const [anna, bert] = sessions(world, 'a', 'b') as [TestSession, TestSession];
  const token = take(world, anna, 'job', { payload: lockPayload(3, 0, 0, 'nightly') });
  bert.lock('job', 60_000);
  world.settle();
  anna.lock('job', 60_000, { revision: token, payload: EXCLUSIVE_OF_FIRST });
  return { world, anna, bert, token };
}

const EXCLUSIVE_OF_FIRST = Buffer.from([5, 0, 0, 0, 1]);

/** Returns the token, mode and label of each grant that each break removed. */
function shown(told: readonly (readonly Loss[] | null)[]): unknown {
  return told.map((losses) => losses?.map(({ operation, mode, label }) => [`9.${operation}`, mode, label]));
}

test('a forced release succeeds even if a concurrent mode change gives the lock a new token', (t) => {
  const { world, anna, bert, token } = converting();
  const told = broken(world, [token]);
  world.settle();
  const [, converted = ''] = /LKDK (\S+)/.exec(anna.read().join()) ?? [];
  t.not(converted, token, 'it was granted');
  t.deepEqual(shown(told), [[[token, 3, 'nightly']]]);
  t.regex(bert.read().join(), /LKDK/);
  for (const one of [token, converted]) anna.unlock('job', one);
  world.settle();
  t.is(
    anna
      .read()
      .join()
      .match(/KV_NOT_HELD/g)?.length,
    2,
  );
  isSameEverywhere(t, world);
});

test('a forced release accepts the token that the lock had before its mode was changed', (t) => {
  const { world, bert, token } = converting();
  world.settle();
  bert.read();
  const told = broken(world, [token]);
  world.settle();
  t.deepEqual(shown(told), [[[token, 3, 'nightly']]]);
  t.regex(bert.read().join(), /LKDK/);
  isSameEverywhere(t, world);
});

test('a forced release succeeds even if the holder has just cancelled a change of lock mode', (t) => {
  for (const named of ['before', 'after']) {
    const { world, anna, bert, token } = converting();
    world.settle();
    const [, converted = ''] = /LKDK (\S+)/.exec(anna.read().join()) ?? [];
    bert.read();
    anna.cancel('job', 2);
    const asked = named === 'before' ? token : converted;
    const told = broken(world, [asked]);
    world.settle();
    t.deepEqual(shown(told), [[[asked, 3, 'nightly']]]);
    t.regex(bert.read().join(), /LKDK/);
    isSameEverywhere(t, world);
  }
});

test('a forced release succeeds even if the holder has just downgraded the lock', (t) => {
  for (const named of ['before', 'after']) {
    const { world, anna, bert, token } = converting();
    world.settle();
    const [, converted = ''] = /LKDK (\S+)/.exec(anna.read().join()) ?? [];
    bert.read();
    anna.lock('job', 0, { revision: converted, payload: Buffer.from([1, 0, 0, 0, 2]) });
    const asked = named === 'before' ? token : converted;
    const told = broken(world, [asked]);
    world.settle();
    t.deepEqual(shown(told), [[[asked, 1, 'nightly']]]);
    t.regex(bert.read().join(), /LKDK/);
    isSameEverywhere(t, world);
  }
});

test('L14: when an operator force-releases a lock by a fencing token that mode upgrades have since replaced, the release is recorded under that old token', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const [anna] = sessions(world, 'a') as [TestSession];
  const token = take(world, anna, 'job', { payload: lockPayload(1, 0, 0, '') });
  anna.lock('job', 0, { revision: token, payload: Buffer.from([3, 0, 0, 0, 1]) });
  world.settle();
  const [, second = ''] = /LKDK (\S+)/.exec(anna.read().join()) ?? [];
  anna.lock('job', 0, { revision: second, payload: Buffer.from([5, 0, 0, 0, 2]) });
  const told = broken(world, [token]);
  world.settle();
  const [, third = ''] = /LKDK (\S+)/.exec(anna.read().join()) ?? [];
  t.is(new Set([token, second, third]).size, 3);
  t.deepEqual(shown(told), [[[token, 3, '']]]);
  for (const { state } of world.replicas)
    t.deepEqual(shown([state.losses.of(JOB)]), [[[token, 3, '']]], 'a retried break finds this record');
  t.is(world.primary.state.locks.size, 0);
});

test('a forced release does not affect a lock that was released and acquired again in the meantime', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const [anna] = sessions(world, 'a') as [TestSession];
  const token = take(world, anna);
  anna.unlock('job', token);
  anna.lock('job', 0);
  const told = broken(world, [token]);
  world.settle();
  t.deepEqual(told, [[]]);
  t.is(world.primary.state.locks.size, 1);
});

test('when an expired lock is still unavailable because of its lock-delay (`delayMs`), a forced release frees it immediately', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const [anna] = sessions(world, 'a', 'b') as [TestSession];
  const token = take(world, anna, 'job', { payload: lockPayload(5, 0, 600_000, '') });
  for (let passed = 0; passed < 13; passed += 1) {
    world.primary.sessions.renew(new Uint8Array(16).fill(0x62));
    world.pass(1000);
    world.settle();
  }
  t.is(world.primary.state.locks.size, 1);
  const told = broken(world, [token]);
  world.settle();
  t.is(told[0]?.[0]?.cause, LossCause.delayEnded);
  t.is(world.primary.state.locks.size, 0);
  isSameEverywhere(t, world);
  t.deepEqual(causes(world, 1), [`${LossCause.expired} job host:${anna.hex} `, `${LossCause.delayEnded} job  ops:1`]);
  t.is([...world.primary.state.losses.from(0)][0]?.delayMs, 600_000);
});

test('a partition records the cause whenever a client loses a lock, for example by session expiry, but does not record normal releases', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const [anna, bert, carl, dora] = sessions(world, 'a', 'b', 'c', 'd') as [
    TestSession,
    TestSession,
    TestSession,
    TestSession,
  ];
  take(world, anna, 'closed');
  world.primary.sessions.leave(anna.id);
  const token = take(world, bert, 'back');
  bert.unlock('back', token, { flags: WriteFlag.givenBack });
  const released = take(world, carl, 'released');
  carl.unlock('released', released);
  take(world, dora, 'expired');
  world.settle();
  world.pass(60_000);
  isSameEverywhere(t, world);
  t.deepEqual(causes(world, 1), [
    `${LossCause.closed} closed host:${anna.hex} `,
    `${LossCause.givenBack} back host:${bert.hex} `,
    `${LossCause.expired} expired host:${dora.hex} `,
  ]);
});

test('after a failover, the new primary still has the record that an operator forcibly released a lock', (t) => {
  const world = new PartitionWorld({ backups: 2 });
  const [anna] = sessions(world, 'a') as [TestSession];
  const token = take(world, anna);
  broken(world, [token]);
  world.settle();
  const again = take(world, anna, 'other');
  world.silent.add(0);
  world.silent.add(1);
  const told = broken(world, [again], 'other');
  world.elect(1, 12);
  t.deepEqual(told, [null]);
  t.deepEqual(causes(world, 1), [`${LossCause.broken} job host:${anna.hex} ops:1`]);
});

test("a partition's records of which clients lost their locks, and why, survive a round trip through a snapshot", (t) => {
  const world = new PartitionWorld();
  for (let round = 0; round < 70; round += 1) {
    const session = new TestSession(world, String.fromCharCode(200 + round));
    take(world, session, `lock ${round}`, { payload: lockPayload(5, 6, 0, 'a label ü') });
    world.primary.sessions.leave(session.id);
  }
  const { losses } = world.primary.state;
  const writer = new ByteWriter();
  writeLosses(writer, losses);
  const bytes = writer.finish();
  const copy = new Losses();
  const loader = new LossLoader(copy);
  for (let at = 0; at < bytes.length;) {
    const end = at + 5 + Buffer.from(bytes).readUInt32BE(at + 1);
    if (bytes[at] === Part.losses) loader.begin(bytes, at + 5, end);
    else loader.loss(bytes, at + 5, end);
    at = end;
  }
  loader.done();
  t.deepEqual([...copy.from(0)], [...losses.from(0)]);
  t.is(copy.added, 70);
  t.is(copy.sinceMs, losses.sinceMs);
});

test('a snapshot is rejected if its records of which clients lost their locks are malformed', (t) => {
  const head = (added: number): Uint8Array => {
    const writer = new ByteWriter();
    writer.u48(added);
    writer.u48(0);
    return writer.finish();
  };
  const loader = new LossLoader(new Losses());
  t.throws(() => loader.begin(new Uint8Array(3), 0, 3), { code: 'KV_BAD_FRAME' });
  const short = new LossLoader(new Losses());
  short.begin(head(2), 0, 12);
  t.throws(() => short.done(), { code: 'KV_BAD_FRAME' });
  for (let length = 0; length < 60; length += 1) {
    const one = new LossLoader(new Losses());
    t.throws(() => one.loss(new Uint8Array(length).fill(1), 0, length), { code: 'KV_BAD_FRAME' });
  }
});

test('a log entry that cancels a lock request is rejected as malformed if it has an invalid length', (t) => {
  const cancel = (length: number): boolean => {
    const bytes = new Uint8Array(length + 100);
    bytes[0] = 10;
    return isEntry(bytes, 0, 7 + length);
  };
  t.deepEqual([12, 13, 14, 21, 22, 40].map(cancel), [false, true, false, false, true, true]);
});

test('concurrent breaks report their own losses, and a loss is not compared with the key of each pending break', (t) => {
  const world = new PartitionWorld({ backups: 2 });
  const [anna] = sessions(world, 'a') as [TestSession];
  const keys = Array.from({ length: 50 }, (_, index) => `job ${100 + index}`);
  const tokens = keys.map((key) => `${revisionOf(take(world, anna, key))}`);
  const reported: string[] = [];
  let reads = 0;
  for (const [index, text] of keys.entries()) {
    const key = Buffer.from(text);
    const length = (): number => {
      reads += 1;
      return text.length;
    };
    world.primary.locks.breaks.begin(key, new Set([tokens[index] as string]), 'ops:1', (losses) =>
      reported.push(`${losses?.map((loss) => Buffer.from(loss.key))}`),
    );
    Object.defineProperty(key, 'length', { get: length });
  }
  world.settle();
  t.deepEqual(reported, keys);
  t.true(reads <= keys.length, `the keys were read ${reads} times`);
});
