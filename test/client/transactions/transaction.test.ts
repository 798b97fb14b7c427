import test from 'ava';
import type { Client, Transaction } from '../../../src/index.ts';
import { FileNode } from '../../helpers/node.ts';

const file = new FileNode();
let kv: Client;
test.before(async () => {
  kv = await file.client();
});

test.serial('concurrent transfer transactions always see and preserve the same total balance', async (t) => {
  const accounts = ['{bank}/a', '{bank}/b', '{bank}/c'];
  await kv.atomic(accounts.map((put) => ({ put, value: '100' })));
  const totals = new Set<number>();
  const transfer = (index: number) =>
    kv.transaction(
      async (tx) => {
        const balances: number[] = [];
        for (const account of accounts) balances.push(Number(await tx.get(account)));
        totals.add(balances.reduce((sum, balance) => sum + balance));
        tx.put('{bank}/a', `${(balances[0] as number) - 1}`);
        tx.put(accounts[1 + (index % 2)] as string, `${(balances[1 + (index % 2)] as number) + 1}`);
      },
      { timeoutMs: 60_000 },
    );
  await Promise.all(Array.from({ length: 20 }, (_, index) => transfer(index)));
  t.deepEqual([...totals], [300]);
  t.deepEqual(await kv.getMany(accounts), ['80', '110', '110']);
});

test.serial('a transaction reads its own writes, and commits the last value that it wrote to each key', async (t) => {
  await kv.put('{own}/gone', 'there');
  const seen = await kv.transaction(async (tx) => {
    const before = tx.get('{own}/a');
    tx.put('{own}/a', 'first');
    tx.put('{own}/a', 'second', { ttlMs: 600_000 });
    tx.delete('{own}/gone');
    return [await before, ...(await tx.getMany(['{own}/a', '{own}/gone']))];
  });
  t.deepEqual(seen, [null, 'second', null]);
  t.deepEqual(await kv.getMany(['{own}/a', '{own}/gone']), ['second', null]);
  t.is(await kv.transaction(() => 7), 7);
});

test.serial('a transaction restarts its callback if the keys change between two of its reads', async (t) => {
  const seen: (string | null)[][] = [];
  let runs = 0;
  await kv.transaction(async (tx) => {
    const a = await tx.get('{two}/a');
    if (++runs === 1) await kv.atomic([{ incr: '{two}/a' }, { incr: '{two}/b' }]);
    // Only the first of these is awaited after a conflict.
    const [b, c] = [tx.get('{two}/b'), tx.get('{two}/c')];
    seen.push([a, await b, await c]);
  });
  t.deepEqual([runs, seen], [2, [['1', '1', null]]]);
});

test.serial('a transaction is retried after a conflict even if its callback catches the conflict error', async (t) => {
  let runs = 0;
  await kv.transaction(async (tx) => {
    await tx.get('{catch}/a');
    if (++runs === 1) await kv.put('{catch}/a', 'changed');
    tx.put('{catch}/c', (await tx.get('{catch}/b').catch(() => 'caught')) ?? 'read');
  });
  t.deepEqual([runs, await kv.get('{catch}/c')], [2, 'read']);
});

test.serial('an error from the callback writes nothing and is not retried, even if it is a conflict', async (t) => {
  await kv.put('{throw}/taken', '1');
  let runs = 0;
  const run = kv.transaction(async (tx) => {
    runs += 1;
    tx.put('{throw}/a', '1');
    await kv.put('{throw}/taken', '2', { ifAbsent: true });
  });
  await t.throwsAsync(run, { code: 'KV_CONFLICT', message: /condition does not hold/ });
  t.deepEqual([runs, await kv.get('{throw}/a')], [1, null]);
});

test.serial(
  'a transaction that always conflicts fails with KV_CONFLICT at its timeout, or earlier on abort',
  async (t) => {
    const other = await file.client();
    const body = async (tx: Transaction): Promise<void> => {
      await tx.get('{busy}');
      await other.incr('{busy}');
      tx.put('{busy}/result', '1');
    };
    await t.throwsAsync(kv.transaction(body, { timeoutMs: 1000 }), {
      code: 'KV_CONFLICT',
      message: /each of its \d+ attempts/,
    });
    const aborter = new AbortController();
    const aborting = (tx: Transaction) => body(tx).then(() => aborter.abort());
    await t.throwsAsync(kv.transaction(aborting, { signal: aborter.signal }), { code: 'KV_ABORTED' });
    t.is(await kv.get('{busy}/result'), null);
  },
);

test.serial("a transaction object cannot be used after the transaction's callback has returned", async (t) => {
  const tx = await kv.transaction((handle) => handle);
  const ended = { code: 'KV_USAGE', message: /transaction has ended/ };
  t.throws(() => tx.put('a', '1'), ended);
  t.throws(() => tx.delete('a'), ended);
  await t.throwsAsync(tx.get('a'), ended);
  await t.throwsAsync(kv.transaction([] as never), { code: 'KV_USAGE', message: /requires a function/ });
});

test.serial('a transaction fails entirely if it has too many writes or mixes hash tags', async (t) => {
  const tooMany = kv.transaction((tx) => {
    for (let index = 0; index < 4096; index += 1) tx.put(`{many}/${index}`, '');
    t.throws(() => tx.put('{many}/last', ''), { code: 'KV_TOO_LARGE' });
  });
  await t.throwsAsync(tooMany, { code: 'KV_TOO_LARGE' });
  const twoTags = kv.transaction(async (tx) => tx.put('{many}/0', `${await tx.get('{other}')}`));
  await t.throwsAsync(twoTags, { code: 'KV_CROSS_PARTITION' });
  t.is(await kv.get('{many}/0'), null);
});

test.serial(
  "a transaction's get() and delete() reject an options argument instead of silently ignoring it",
  async (t) => {
    await kv.put('{extra}', 'kept');
    const calls = { delete: '{extra}', get: '{extra}', getMany: ['{extra}'] };
    for (const [method, first] of Object.entries(calls)) {
      const run = kv.transaction((tx) => Reflect.apply(tx[method as 'get'], tx, [first, { ifRevision: 1n }]));
      await t.throwsAsync(run, { code: 'KV_USAGE', message: /takes no further argument/ });
    }
    t.is(await kv.get('{extra}'), 'kept');
  },
);

test.serial('aborting a transaction whose callback hangs ends it without a commit', async (t) => {
  const aborter = new AbortController();
  const gate = Promise.withResolvers<void>();
  let handle!: Transaction;
  const body = (tx: Transaction): Promise<void> => {
    handle = tx;
    tx.put('{hang}', '1');
    return gate.promise;
  };
  const run = kv.transaction(body, { signal: aborter.signal });
  aborter.abort();
  await t.throwsAsync(run, { code: 'KV_ABORTED' });
  t.throws(() => handle.put('{hang}', '2'), { code: 'KV_USAGE' });
  gate.resolve();
  await kv.put('{hang}/later', '');
  t.is(await kv.get('{hang}'), null);
});

test.serial(
  'a transaction fails and commits nothing if its callback returns while one of its reads is pending',
  async (t) => {
    let late: Promise<void> | undefined;
    const run = kv.transaction((tx) => {
      tx.put('{early}/a', '1');
      late = tx.get('{early}/b').then(() => tx.put('{early}/b', '1'));
    });
    await t.throwsAsync(run, { code: 'KV_USAGE', message: /while a read was pending/ });
    await late;
    t.deepEqual(await kv.getMany(['{early}/a', '{early}/b']), [null, null]);
  },
);
