/** The client follows primaries that change: redirects, pushes of the table, and writes that are sent again (R16, R22, R24). */
import test from 'ava';
import { codes, KeyvalError } from '../../../src/errors.ts';
import { VALUE_NOT_INCLUDED } from '../../../src/protocol/client-codec.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { number } from '../../../tools/fuzz/world/frames.ts';
import { A, ATTACHMENT, B, C, ClientWorld, NONE, NOTHING_THERE, TIMEOUT_MS, writeIn } from '../support/world.ts';

/** These tables have one partition, which holds every key. */
const primaryA = { version: 1, primaries: [0] };
const primaryB = { version: 2, primaries: [1] };
const noPrimary = { version: 2, primaries: [NONE] };

const codeOf = async (request: Promise<unknown>): Promise<string> => {
  const error = await request.then(
    () => null,
    (one: unknown) => one,
  );
  return error instanceof KeyvalError ? error.code : String(error);
};

test('a client given one address finds all nodes of the cluster', async (t) => {
  const world = new ClientWorld([B]);
  await world.rest();
  await world.end(B).welcome({ ...primaryA, self: 1 });
  t.deepEqual(world.dialled, [B, A, C]);
});

test('R22: a write is resent to a new primary with the same sequence number', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  await world.attach(A, 'key');
  const put = world.client.put('key', 'value');
  await world.rest();
  const first = world.end(A).only();
  t.is(first.opcode, 'PUTK');
  // A is cut off and never replies. Another node announces the new primary.
  await world.end(C).push({ ...primaryB, self: 2 });
  const asked = world
    .end(B)
    .asked()
    .filter(({ opcode }) => opcode === 'PUTK');
  t.is(asked.length, 1);
  const [again] = asked as [(typeof asked)[0]];
  t.deepEqual(writeIn(again), writeIn(first), 'the retry has the same attachment, sequence number and watermark');
  t.is(writeIn(again).attachment, ATTACHMENT);
  t.deepEqual(again.body.subarray(4), first.body.subarray(4));
  await world.end(A).done(first, 1n); // The client ignores this late reply.
  await world.end(B).done(again, 99n);
  t.is(await put, 99n);
});

test('R24: a write resent after a failover fails with KV_AMBIGUOUS if the new primary is out of memory', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  await world.attach(A, 'key');
  const put = codeOf(world.client.put('key', 'value'));
  await world.rest();
  world.end(A).only();
  await world.end(B).push({ ...primaryB, self: 1 });
  const [again] = world
    .end(B)
    .asked()
    .filter(({ opcode }) => opcode === 'PUTK');
  await world.end(B).fail(again as never, codes.KV_OUT_OF_MEMORY.wire);
  t.is(await put, 'KV_AMBIGUOUS');
});

test('in-flight reads and scans are resent to the new primary', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  const get = world.client.get('key');
  const page = world.client.scan()[Symbol.asyncIterator]().next();
  await world.rest();
  t.deepEqual(
    world
      .end(A)
      .asked()
      .map(({ opcode }) => opcode),
    ['GETK', 'RNGE'],
  );
  await world.end(C).push(primaryB);
  const [getAgain, scanAgain] = world.end(B).asked();
  t.deepEqual([getAgain?.opcode, scanAgain?.opcode], ['GETK', 'RNGE']);
  await world.end(B).say(op.GOTK, getAgain?.messageId ?? 0, 1, number(8, 5n), number(6, 0), 'value');
  await world.end(B).say(op.RNGD, scanAgain?.messageId ?? 0, ...lastPage());
  t.is(await get, 'value');
  t.true((await page).done);
});

test('a scan started before the client has connected waits for the routing table', async (t) => {
  const world = new ClientWorld([A]);
  const first = world.client.scan({ values: false })[Symbol.asyncIterator]().next();
  await world.rest();
  await world.end(A).welcome(primaryA);
  await world.end(A).say(op.RNGD, world.end(A).only().messageId, ...lastPage()); // The client learns the partitions.
  await world.end(A).say(op.RNGD, world.end(A).only().messageId, ...lastPage('a'));
  t.is((await first).value?.key, 'a');
});

test('an export fails with KV_NOT_FOUND if the primary changes between pages', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  const pages = world.client.exportPartition(0)[Symbol.asyncIterator]();
  const xprd = (epoch: number): (Uint8Array | string)[] => [
    ...[number(1, 0), number(4, epoch), number(4, 1), number(2, 0), number(4, 1), number(4, 12), number(4, 1)],
    ...[new Uint8Array(32), '{"key":"a"}\n'],
  ];
  const first = pages.next();
  await world.rest();
  await world.end(A).say(op.XPRD, world.end(A).only().messageId, ...xprd(1));
  t.is((await first).value?.rows, 1);
  await world.end(C).push(primaryB);
  const second = t.throwsAsync(pages.next(), { code: 'KV_NOT_FOUND', message: /partition 0 .* restart the export/ });
  await world.rest();
  await world.end(B).say(op.XPRD, world.end(B).only().messageId, ...xprd(2));
  await second;
});

test('a lock listing restarts if its cursor is rejected after a failover', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  const listing = world.client.admin().locks();
  await world.rest();
  const key = { key: 'a', partition: 0, keyBytes: 1, holders: [], holderCount: 1, waiters: [], waiterCount: 0 };
  const nothing = { locks: [], matching: 0, partitions: 0, walked: [], next: null };
  const answer = async (node: string, document: object): Promise<void> => {
    const asked = world.end(node).only();
    await world.end(node).say(op.CLUD, asked.messageId, JSON.stringify(document));
  };
  await answer(B, nothing);
  await answer(C, nothing);
  const next = { partition: 0, slot: 70, epoch: 1 };
  await answer(A, { ...nothing, locks: [key], matching: 1, walked: [[0, 1]], next });
  const second = world.end(A).only();
  t.deepEqual(JSON.parse(second.body.toString()).from, next);
  await world.end(A).fail(second, codes.KV_NOT_FOUND.wire);
  await answer(A, { ...nothing, locks: [key], matching: 1, partitions: 1, walked: [[0, 1]] });
  const { locks, matching, truncated, errors } = await listing;
  t.deepEqual([locks.map((lock) => lock.key), matching, truncated, errors], [['a'], 1, false, []]);
});

/** Returns the body of an RNGD reply without values, after which no key follows. */
function lastPage(...keys: string[]): (Uint8Array | string)[] {
  const head = [number(1, 0), number(2, keys.length), number(2, 0)];
  const entries = keys.flatMap((key) => [
    number(2, key.length),
    number(4, VALUE_NOT_INCLUDED),
    number(8, 1n),
    number(6, 0),
    key,
  ]);
  return [...head, ...entries];
}

test('requests are resent to a new primary in their original order', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  await world.attach(A, 'key');
  const puts = ['a', 'b', 'c'].map((key) => codeOf(world.client.put(key, 'value')));
  await world.rest();
  await world.end(C).push(primaryB);
  const again = world
    .end(B)
    .asked()
    .filter(({ opcode }) => opcode === 'PUTK');
  t.deepEqual(
    again.map((one) => writeIn(one).sequence),
    [2, 3, 4],
  );
  for (const one of again) await world.end(B).done(one, 1n);
  await Promise.all(puts);
});

test('a request for a partition without a primary waits until a routing table names one', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  await world.end(A).push(noPrimary);
  const get = world.client.get('key');
  await world.rest();
  for (const node of [A, B, C]) t.deepEqual(world.end(node).asked(), []);
  await world.end(C).push({ version: 3, primaries: [2] });
  const asked = world.end(C).only();
  await world.end(C).say(op.GOTK, asked.messageId, 0, number(8, 0n), number(6, 0));
  t.is(await get, null);
});

test('a request fails with KV_NO_QUORUM if its partition has no primary by the deadline', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  await world.end(A).push(noPrimary);
  const get = codeOf(world.client.get('key'));
  await world.pass(TIMEOUT_MS + 100);
  t.is(await get, 'KV_NO_QUORUM');
});

test("R24: if a retry times out, the KV_DEADLINE error has the previous attempt's error as its cause", async (t) => {
  const world = await ClientWorld.connected(primaryA);
  const get = t.throwsAsync(world.client.get('key'), {
    code: 'KV_DEADLINE',
    message: /previous error: KV_OVERLOADED, /,
  });
  await world.rest();
  await world.end(A).fail(world.end(A).only(), codes.KV_OVERLOADED.wire);
  await world.pass(TIMEOUT_MS + 100);
  t.is(((await get).cause as KeyvalError).code, 'KV_OVERLOADED');
});

test('a reply from the previous primary is accepted while no new primary is known', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  const get = world.client.get('key');
  await world.rest();
  const asked = world.end(A).only();
  await world.end(C).push(noPrimary);
  await world.end(A).say(op.GOTK, asked.messageId, 1, number(8, 5n), number(6, 0), 'value');
  t.is(await get, 'value');
});

test('a pending request is not resent when only another partition gets a new primary', async (t) => {
  const world = await ClientWorld.connected({ version: 1, primaries: [0, 0] });
  const page = world.client.scan()[Symbol.asyncIterator]().next();
  await world.rest();
  const asked = world.end(A).only(); // This request is routed by partition 0.
  await world.end(C).push({ version: 2, primaries: [NONE, 1] });
  t.deepEqual([...world.end(A).asked(), ...world.end(B).asked()], []);
  await world.end(A).say(op.RNGD, asked.messageId, ...lastPage());
  t.true((await page).done);
});

test('R24: closing the client during a failover that does not end fails an in-flight write with KV_AMBIGUOUS', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  await world.attach(A, 'key');
  world.unreachable.add(B);
  await world.end(B).break();
  const put = codeOf(world.client.put('key', 'value'));
  await world.rest();
  await world.end(C).push(primaryB);
  const closed = world.client.close();
  for (let ms = 0; ms < 3000; ms += 100) await world.pass(100);
  await closed;
  t.is(await put, 'KV_AMBIGUOUS');
});

test('the client ignores a pushed routing table that is older than its own', async (t) => {
  const world = await ClientWorld.connected({ version: 5, primaries: [0] });
  await world.end(B).push({ version: 4, primaries: [1] });
  void world.client.get('key').catch(() => undefined);
  await world.rest();
  t.is(world.end(A).only().opcode, 'GETK');
  t.deepEqual(world.end(B).asked(), []);
});

test('a request that is waiting to retry is resent as soon as a new routing table arrives', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  const get = world.client.get('key');
  await world.rest();
  await world.end(A).fail(world.end(A).only(), codes.KV_NO_QUORUM.wire);
  t.deepEqual(world.end(A).asked(), []);
  await world.end(C).push({ ...primaryA, version: 2 });
  const asked = world.end(A).only();
  await world.end(A).say(op.GOTK, asked.messageId, 0, number(8, 0n), number(6, 0));
  t.is(await get, null);
});

test('retries are at most 100 ms apart for two seconds after a connection fails', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  const gaps = async (forMs: number): Promise<number> => {
    let longest = 0;
    let lastMs = world.time.monotonicMs();
    for (const untilMs = lastMs + forMs; world.time.monotonicMs() < untilMs; await world.pass(1)) {
      for (const asked of world.end(A).asked()) {
        if (asked.opcode !== 'GETK') continue;
        longest = Math.max(longest, world.time.monotonicMs() - lastMs);
        lastMs = world.time.monotonicMs();
        await world.end(A).fail(asked, codes.KV_NO_QUORUM.wire);
      }
    }
    return longest;
  };
  await world.end(C).break();
  void world.client.get('key', { timeoutMs: 10_000 }).catch(() => undefined);
  await world.rest();
  t.true((await gaps(1900)) <= 100);
  await world.pass(200);
  const later = await gaps(2500);
  t.true(later > 100 && later <= 300, `${later} ms`);
});

test('the client uses the primary named in a redirect only until it receives a new routing table', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  const get = world.client.get('key');
  await world.rest();
  await world.end(A).moved(world.end(A).only(), 1);
  await world.pass(10);
  const asked = world.end(B).only();
  await world.end(B).say(op.GOTK, asked.messageId, 0, number(8, 0n), number(6, 0));
  t.is(await get, null);
  // B had a newer table than the client. The table that arrives next names yet another primary.
  await world.end(C).push({ version: 2, primaries: [2] });
  void world.client.get('key').catch(() => undefined);
  await world.rest();
  t.is(world.end(C).only().opcode, 'GETK');
});

test('a request redirected to an unreachable node is retried at the known primary', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  world.unreachable.add(B);
  await world.end(B).break();
  const get = world.client.get('key');
  await world.rest();
  await world.end(A).moved(world.end(A).only(), 1);
  await world.pass(10);
  const asked = world.end(A).only();
  await world.end(A).say(op.GOTK, asked.messageId, 0, number(8, 0n), number(6, 0));
  t.is(await get, null);
});

test('a routing table pushed by a node overrides an earlier redirect to the wrong primary', async (t) => {
  const world = await ClientWorld.connected({ version: 2, primaries: [1] });
  const get = world.client.get('key');
  await world.rest();
  await world.end(B).moved(world.end(B).only(), 0); // B does not know yet that it is the primary.
  await world.pass(10);
  t.is(world.end(A).only().opcode, 'GETK'); // A is cut off and never replies.
  await world.end(B).push({ version: 2, primaries: [1], self: 1 });
  const asked = world.end(B).only();
  await world.end(B).say(op.GOTK, asked.messageId, 0, number(8, 0n), number(6, 0));
  t.is(await get, null);
});

test('R16: a write that may have been applied before a redirect is resent with the same sequence number', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  await world.attach(A, 'key');
  const put = world.client.put('key', 'value');
  await world.rest();
  const first = world.end(A).only();
  await world.end(A).moved(first, NONE, 1);
  await world.end(A).push(primaryB);
  const [again] = world
    .end(B)
    .asked()
    .filter(({ opcode }) => opcode === 'PUTK');
  t.deepEqual(writeIn(again as never), writeIn(first));
  await world.end(B).done(again as never, 5n);
  t.is(await put, 5n);
});

for (const [flags, code] of [
  [0, 'KV_NO_QUORUM'],
  [1, 'KV_AMBIGUOUS'],
] as const) {
  test(`R24: a redirected write that ${flags === 0 ? 'was not applied' : 'may have been applied'} fails with ${code} if no primary appears in time`, async (t) => {
    const world = await ClientWorld.connected(primaryA);
    await world.attach(A, 'key');
    const put = codeOf(world.client.put('key', 'value', { timeoutMs: 50 }));
    await world.rest();
    await world.end(A).moved(world.end(A).only(), NONE, flags);
    await world.end(A).push(noPrimary);
    await world.pass(200);
    t.is(await put, code);
  });
}

test('R24: a write is not retried if a node replies with KV_AMBIGUOUS', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  await world.attach(A, 'key');
  const put = codeOf(world.client.put('key', 'value'));
  await world.rest();
  await world.end(A).fail(world.end(A).only(), codes.KV_AMBIGUOUS.wire);
  t.is(await put, 'KV_AMBIGUOUS');
});

test('R22: a queued lock request is resent to the new primary with the same sequence number', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  await world.attach(A, 'key');
  const wait = world.client.lock('key', { waitMs: 60_000, timeoutMs: 1000 });
  await world.rest();
  const first = world.end(A).only();
  await world.end(A).say(op.WAIT, first.messageId);
  await world.end(C).push(primaryB);
  const [again] = world
    .end(B)
    .asked()
    .filter(({ opcode }) => opcode === 'LCKK');
  t.is(writeIn(again as never).sequence, writeIn(first).sequence);
  await world.end(B).say(op.WAIT, again?.messageId ?? 0);
  await world.pass(2000); // This exceeds `timeoutMs`, but the request is queued again.
  await world.end(B).say(op.LKDK, again?.messageId ?? 0, number(8, 77n), NOTHING_THERE);
  t.is((await wait).token, 77n);
});

test('R24: a lock request fails after timeoutMs if no new primary confirms that it is queued', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  await world.attach(A, 'key');
  const wait = codeOf(world.client.lock('key', { waitMs: 60_000, timeoutMs: 1000 }));
  await world.rest();
  await world.end(A).say(op.WAIT, world.end(A).only().messageId);
  await world.end(C).push(primaryB);
  await world.pass(500);
  await world.end(C).push({ version: 3, primaries: [2] }); // This does not restart the timeout.
  await world.pass(600);
  t.is(await wait, 'KV_AMBIGUOUS');
});

test('R24: a queued lock request fails after timeoutMs if its session ends and cannot be reopened', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  await world.attach(A, 'key');
  const wait = codeOf(world.client.lock('key', { timeoutMs: 1000 }));
  await world.rest();
  const asked = world.end(A).only();
  await world.end(A).say(op.WAIT, asked.messageId);
  await world.pass(5000); // This exceeds `timeoutMs`, but the request is queued.
  world.end(A).asked();
  await world.end(A).fail(asked, codes.KV_NO_SESSION.wire);
  await world.pass(200);
  t.is(world.end(A).only().opcode, 'ATCH');
  await world.pass(900);
  t.is(await wait, 'KV_NO_QUORUM');
});

test('an unacknowledged request to open a session is resent to the new primary', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  const put = world.client.put('key', 'value');
  await world.rest();
  t.is(world.end(A).only().opcode, 'ATCH');
  await world.end(C).push(primaryB);
  await world.end(B).done(world.end(B).only(), ATTACHMENT);
  const asked = world.end(B).only();
  t.is(writeIn(asked).attachment, ATTACHMENT);
  await world.end(B).done(asked, 3n);
  t.is(await put, 3n);
});

test('a partly sent large value is cancelled at the previous primary and resent to the new one', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  await world.attach(A, 'key');
  const put = world.client.put('key', 'x'.repeat(100_000));
  await world.rest();
  t.is(world.end(A).asked()[0]?.opcode, 'STGE');
  await world.end(C).push(primaryB);
  await world.pass(10);
  const pieces = world
    .end(B)
    .asked()
    .filter(({ opcode }) => opcode === 'STGE');
  t.is(pieces.length, 2);
  t.true(
    world
      .end(A)
      .asked()
      .some(({ opcode }) => opcode === 'DROP'),
    'the previous primary is told to drop the value',
  );
  await world.end(B).say(op.STGD, pieces[0]?.messageId ?? 0);
  const asked = world.end(B).only();
  t.is(asked.opcode, 'PUTK');
  await world.end(B).done(asked, 4n);
  t.is(await put, 4n);
});

test('a checksum request to a specific replica is not rerouted after a failover', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  const { first: check } = await world.startCheck();
  const digest = [0, number(8, 5n), number(6, 1), new Uint8Array(32)];
  await world.end(A).say(op.HSHD, world.end(A).only().messageId, ...digest);
  const [ofB, ofC] = [world.end(B).only(), world.end(C).only()];
  await world.end(C).push({ version: 2, primaries: [2] });
  t.deepEqual(world.end(C).asked(), []);
  await world.end(B).say(op.HSHD, ofB.messageId, ...digest);
  await world.end(C).say(op.HSHD, ofC.messageId, ...digest);
  t.is((await check).value?.verdict, 'same');
});

test('a check compares each replica once if the primary changes while it computes its checksum', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  const { first: check } = await world.startCheck();
  const digestOf = (fill: number) => [0, number(8, 5n), number(6, 1), new Uint8Array(32).fill(fill)];
  const ofA = world.end(A).only();
  await world.end(C).push(primaryB);
  await world.end(A).say(op.HSHD, ofA.messageId, ...digestOf(0));
  t.deepEqual(world.end(A).asked(), []);
  await world.end(B).say(op.HSHD, world.end(B).only().messageId, ...digestOf(1));
  await world.end(C).say(op.HSHD, world.end(C).only().messageId, ...digestOf(0));
  t.like((await check).value, { verdict: 'differs', replicas: [{ node: A }, { node: B }, { node: C }] });
});

test('a ping to a specific node is not rerouted after a failover', async (t) => {
  const world = await ClientWorld.connected(primaryA);
  const ping = world.client.ping(A);
  await world.rest();
  const asked = world.end(A).only();
  await world.end(C).push(primaryB);
  t.deepEqual(world.end(B).asked(), []);
  await world.end(A).say(op.PONG, asked.messageId);
  t.is((await ping)[0]?.node, A);
});

for (const [title, body] of [
  ['that is truncated', number(4, 9)],
  ['whose primary is not a member', [number(4, 9), number(2, 1), number(2, 0), number(2, 0), number(2, 3)]],
] as const) {
  test(`if a node pushes a routing table ${title}, the client disconnects from that node only`, async (t) => {
    const world = await ClientWorld.connected(primaryA);
    await world.end(C).say(op.TABL, 0, ...(Array.isArray(body) ? body : [body as Uint8Array]));
    t.true(world.end(C).channel.closed);
    t.is(world.told.at(-1), `${C} disconnected`);
    t.false(world.end(A).channel.closed);
  });
}

test("when a write needs a session and the node does not reply to the request to open one, the client retries that request until the write's timeout", async (t) => {
  const world = await ClientWorld.connected({ version: 1, primaries: [0] });
  const patient = world.client.put('key', 'v', { timeoutMs: 40_000 });
  const hasty = t.throwsAsync(world.client.put('other', 'v', { timeoutMs: 12_000 }), {
    code: 'KV_NO_QUORUM',
    message: /^the cluster did not respond in time, so the request was not sent; .* too few replicas of partition 0/,
  });
  await world.rest();
  t.is(world.end(A).only().opcode, 'ATCH');
  for (let asked = 2; asked <= 3; asked += 1) {
    for (let passed = 0; passed < 10_100; passed += 50) await world.pass(50);
    t.is(
      world
        .end(A)
        .asked()
        .filter(({ opcode }) => opcode === 'ATCH').length,
      1,
      `ATCH ${asked}`,
    );
  }
  await hasty;
  for (let passed = 0; passed < 5000; passed += 50) await world.pass(50);
  const [late] = world
    .end(A)
    .asked()
    .filter(({ opcode }) => opcode === 'ATCH');
  t.is(late, undefined);
  for (let passed = 0; passed < 5100; passed += 50) await world.pass(50);
  const [again] = world
    .end(A)
    .asked()
    .filter(({ opcode }) => opcode === 'ATCH');
  if (again === undefined) return t.fail('no fourth ATCH');
  await world.end(A).done(again, ATTACHMENT);
  await world.end(A).done(world.end(A).only(), ATTACHMENT + 1n);
  t.is(await patient, ATTACHMENT + 1n);
});
