/** Tests `fenced` with real locks and a real PostgreSQL server. */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import test, { type ExecutionContext } from 'ava';
import pg from 'pg';
import { fenced, type NamedFence } from '../../src/adapters/postgres.ts';
import { buildIfChanged } from '../../tools/build/build.ts';
import { PostgresServer, queryPostgres } from '../../tools/postgres.ts';
import { until } from '../../tools/until.ts';
import { root } from '../helpers/installed-package.ts';
import { codeBlocks } from '../helpers/manual.ts';
import { needs } from '../helpers/needs.ts';
import { FileNode } from '../helpers/node.ts';
import type { Order } from './support/buyer.ts';

const withPostgres = needs('postgres').serial;
const FENCED = { code: 'KV_FENCED' };
const node = new FileNode();
let starting: Promise<PostgresServer> | null = null;
let schemas = 0;

test.after.always(async () => (await starting)?.close());

interface Database {
  readonly url: string;
  readonly schema: string;
  readonly pool: pg.Pool;
  client(config?: pg.ClientConfig): Promise<pg.Client>;
  /** Returns the sold seats in ascending order. */
  sold(): Promise<number[]>;
  /** Resolves when this many transactions wait for a row. */
  untilBlocked(count?: number): Promise<unknown>;
}

/** Returns a new schema that has only the table `sale`. Its connections have the given settings. */
async function database(t: ExecutionContext, settings = ''): Promise<Database> {
  starting ??= PostgresServer.create({ syncs: false });
  schemas += 1;
  const schema = `shop${schemas}`;
  const url = `${(await starting).url()}?options=${encodeURIComponent(`-c search_path=${schema} ${settings}`)}`;
  const pool = new pg.Pool({ connectionString: url });
  t.teardown(() => pool.end());
  await pool.query(`CREATE SCHEMA ${schema}; CREATE TABLE sale (seat int, buyer int)`);
  return {
    url,
    schema,
    pool,
    async client(config) {
      const client = new pg.Client({ connectionString: url, ...config });
      t.teardown(() => client.end());
      return client.connect();
    },
    sold: async () => (await pool.query('SELECT seat FROM sale ORDER BY 1')).rows.map(({ seat }) => seat),
    untilBlocked: (count = 1) =>
      until(async () => (await pool.query('SELECT FROM pg_locks WHERE NOT granted')).rowCount === count),
  };
}

const fence = (token: bigint, fullKey = 'seats'): NamedFence => ({ key: fullKey, fullKey, token });
const group = (...locks: [NamedFence, ...NamedFence[]]): NamedFence => ({ ...locks[0], locks });
const sell = (seat: number) => (sql: pg.Client) => sql.query('INSERT INTO sale VALUES ($1)', [seat]);
const nothing = (): void => undefined;
const closing = (sql: pg.Client): Promise<void> => new Promise((resolve) => sql.once('end', resolve));

/** Starts a transaction that sells seat 1, and stays open until `finish` is called. */
async function openTransaction(db: pg.Pool | pg.Client, held: NamedFence): Promise<{ finish(): Promise<void> }> {
  const [started, gate] = [Promise.withResolvers(), Promise.withResolvers<void>()];
  const done = fenced(db, held, (sql) =>
    sell(1)(sql)
      .then(started.resolve)
      .then(() => gate.promise),
  );
  await Promise.race([started.promise, done]);
  return { finish: () => Promise.try(gate.resolve).then(() => done) };
}

withPostgres('fenced commits through a pool, a client and a client of a pool, and leaves each as it was', async (t) => {
  const db = await database(t);
  const [own, borrowed] = [await db.client(), await db.pool.connect()];
  await using lock = await (await node.client()).lock('kinds');
  for (const [seat, target] of [db.pool, own, borrowed].entries())
    t.is(await fenced(target, lock, async (sql) => (await sell(seat)(sql)).rowCount), 1);
  t.deepEqual([own.listenerCount('error'), borrowed.listenerCount('error')], [0, 0]);
  t.like((await own.query('SHOW idle_in_transaction_session_timeout')).rows, [
    { idle_in_transaction_session_timeout: '0' },
  ]);
  borrowed.release();
  t.is(db.pool.idleCount, db.pool.totalCount);
  t.deepEqual(await db.sold(), [0, 1, 2]);
});

withPostgres('fenced adds two round trips to those of its work', async (t) => {
  const client = await (await database(t)).client();
  await fenced(client, fence(1n), nothing);
  const replies: unknown[] = [];
  client.connection.on('readyForQuery', (reply) => replies.push(reply));
  await fenced(client, group(fence(2n), fence(2n, 'other')), nothing);
  t.is(replies.length, 2);
});

withPostgres('a lower token is rejected after a commit, but not after a rollback, in all 64 bits', async (t) => {
  const { pool, sold } = await database(t);
  const largest = 2n ** 64n - 1n;
  const failing = fenced(pool, fence(largest), (sql) => sell(1)(sql).then(() => Promise.reject(new RangeError('no'))));
  await t.throwsAsync(failing, { instanceOf: RangeError });
  await fenced(pool, fence(largest - 1n), sell(2));
  await fenced(pool, fence(largest), nothing);
  await t.throwsAsync(fenced(pool, fence(largest - 1n), sell(3)), { ...FENCED, message: /'seats'/ });
  t.deepEqual(await sold(), [2]);
});

withPostgres('a group is rejected if any of its locks has a successor, and then records no token', async (t) => {
  const { pool } = await database(t);
  await fenced(pool, fence(9n, 'b'), nothing);
  await t.throwsAsync(fenced(pool, group(fence(5n, 'a'), fence(5n, 'b')), nothing), FENCED);
  await t.notThrowsAsync(fenced(pool, fence(4n, 'a'), nothing));
});

withPostgres('groups that list their locks in opposite orders do not deadlock', async (t) => {
  const db = await database(t);
  const [a, b, c] = [fence(1n, 'a'), fence(1n, 'b'), fence(1n, 'c')];
  const middle = await openTransaction(db.pool, b);
  const both = Promise.all([group(a, b, c), group(c, b, a)].map((locks) => fenced(db.pool, locks, nothing)));
  await db.untilBlocked(2);
  await middle.finish();
  await t.notThrowsAsync(both);
});

withPostgres('permits of different slots do not fence each other, and a successor in any slot does', async (t) => {
  const { pool } = await database(t);
  const semaphore = (await node.client()).namespace('render/').semaphore('gpu', 3);
  const first = await semaphore.acquire({ permits: 2 });
  await using second = await semaphore.acquire();
  await fenced(pool, second, nothing);
  await fenced(pool, first, nothing);
  const { rows } = await pool.query("SELECT encode(name, 'escape') AS name, slot FROM keyval_fence ORDER BY slot");
  t.deepEqual(
    rows,
    [0, 1, 2].map((slot) => ({ name: 'render/gpu', slot })),
  );
  const copy = { ...fence(first.token, first.fullKey), slots: first.slots };
  await first.release();
  await semaphore.withPermit((third) => fenced(pool, third, nothing));
  await t.throwsAsync(fenced(pool, copy, nothing), FENCED);
});

withPostgres('locks of different namespaces, and binary, long and quoted keys, each have their own row', async (t) => {
  const { pool } = await database(t);
  const kv = await node.client();
  const long = randomBytes(30_000).toString('hex');
  const keys = [Buffer.of(0xff), Buffer.of(0xfe), '\ufffd', 'a\0b', 'a\0c', `${long}1`, `${long}2`, `'"\\,}$1`, 'NULL'];
  for (const prefix of ['eu/', 'us/']) await kv.namespace(prefix).lock(keys, (locks) => fenced(pool, locks, nothing));
  const expected = ['eu/', 'us/'].flatMap((prefix) =>
    keys.map((key) => Buffer.concat([Buffer.from(prefix), Buffer.from(key)])),
  );
  const { rows } = await pool.query('SELECT name FROM keyval_fence ORDER BY name');
  t.deepEqual(
    rows.map(({ name }) => name),
    expected.sort(Buffer.compare),
  );
});

withPostgres('the handles of recipes and Web Locks are fences', async (t) => {
  const { pool, sold } = await database(t);
  const shop = (await node.client()).namespace('{recipes}/');
  await shop.lead('leader', { value: '' }, (leadership) => fenced(pool, leadership, sell(1)));
  await shop.oncePer('daily', { periodMs: 86_400_000 }, (run) => fenced(pool, run, sell(2)));
  await shop.locks.request('web', (lock) => lock && fenced(pool, lock, sell(3)));
  await shop.lock('writer', { mode: 'protected-write' }, (lock) => fenced(pool, lock, sell(4)));
  t.deepEqual(await sold(), [1, 2, 3, 4]);
});

withPostgres('work does not start if the lock is released before the call, or lost while it waits', async (t) => {
  const db = await database(t);
  const kv = await node.client();
  await t.throwsAsync(fenced(db.pool, await kv.lock('lost', (lock) => lock), sell(2)), FENCED);
  const previous = await openTransaction(db.pool, fence(1n, 'lost'));
  const lock = await kv.lock('lost');
  const waiting = t.throwsAsync(fenced(db.pool, lock, sell(2)), FENCED);
  await db.untilBlocked();
  await Promise.all([once(lock.signal, 'abort'), kv.admin().breakLock('lost')]);
  await previous.finish();
  await waiting;
  t.deepEqual(await db.sold(), [1]);
});

for (const level of ['read committed', 'repeatable read', 'serializable']) {
  withPostgres(`at the level ${level}, a successor waits and sees the commit, and a late holder fails`, async (t) => {
    const db = await database(t, `-c default_transaction_isolation=${level.replace(' ', '\\ ')}`);
    const previous = await openTransaction(db.pool, fence(5n));
    const late = t.throwsAsync(fenced(db.pool, fence(4n), sell(2)), FENCED);
    const next = fenced(db.pool, fence(6n), (sql) =>
      sql.query("SELECT seat, current_setting('transaction_isolation') AS level FROM sale"),
    );
    await db.untilBlocked(2);
    await previous.finish();
    t.deepEqual((await next).rows, [{ seat: 1, level }]);
    await late;
  });
}

withPostgres('concurrent first calls create the table', async (t) => {
  const db = await database(t);
  const creator = await db.client();
  const [create] =
    codeBlocks('docs/reference/fencing.md')
      .find(({ language }) => language === 'sql')
      ?.code.split(';') ?? [];
  await creator.query(`BEGIN; ${create}`); // The other attempts to create the table wait for this one, and then fail.
  const calls = Promise.all([1, 2, 3, 4].map((seat) => fenced(db.pool, fence(1n, `seat ${seat}`), sell(seat))));
  await db.untilBlocked(4);
  await creator.query('COMMIT');
  await calls;
  await creator.query('DROP TABLE keyval_fence');
  await Promise.all([5, 6, 7, 8].map((seat) => fenced(db.pool, fence(1n), sell(seat))));
  t.deepEqual(await db.sold(), [1, 2, 3, 4, 5, 6, 7, 8]);
});

withPostgres(
  'an account that may not create the table gets KV_FORBIDDEN until the SQL of the manual has run',
  async (t) => {
    const db = await database(t);
    await db.pool.query(`CREATE ROLE app; GRANT USAGE ON SCHEMA ${db.schema} TO app`);
    const client = await db.client();
    await client.query('SET ROLE app');
    const statements = codeBlocks('docs/reference/fencing.md')
      .find(({ language }) => language === 'sql')
      ?.code.trim();
    for (const statement of statements?.split(';').slice(0, -1) ?? []) {
      await t.throwsAsync(fenced(client, fence(1n), nothing), { code: 'KV_FORBIDDEN', message: /keyval_fence/ });
      await db.pool.query(statement);
    }
    for (const token of [1n, 2n]) await t.notThrowsAsync(fenced(client, fence(token), nothing));
  },
);

withPostgres('an idle holder is disconnected, its successor continues, and the pool drops the client', async (t) => {
  const db = await database(t);
  const holder = { ...fence(1n), held: true };
  for (const [held, expected] of [
    [true, { code: 'KV_DEADLINE', message: /idleTimeoutMs/ }],
    [false, FENCED],
  ] as const) {
    const [removed, started] = [once(db.pool, 'remove'), Promise.withResolvers<void>()];
    const pause = async (sql: pg.Client): Promise<void> => {
      await Promise.all([closing(sql), sell(1)(sql).finally(started.resolve)]);
      holder.held = held;
    };
    const paused = t.throwsAsync(fenced(db.pool, holder, pause, { idleTimeoutMs: 200 }), expected);
    await started.promise;
    await fenced(db.pool, fence(1n), sell(2));
    await Promise.all([paused, removed]);
  }
  t.deepEqual(await db.sold(), [2, 2]);
});

needs('postgres', 'linux').serial(
  'a holder that stops reading a large result does not block its successor',
  async (t) => {
    const db = await database(t);
    const client = await db.client();
    const stall = async (sql: pg.Client): Promise<void> => {
      sql.connection.stream.pause();
      const reading = sql.query("SELECT repeat('x', 100000) FROM generate_series(1, 10000)");
      await fenced(await db.client(), fence(2n), sell(2));
      sql.connection.stream.resume();
      await reading;
    };
    await t.throwsAsync(fenced(client, fence(1n), stall, { idleTimeoutMs: 1000 }), { code: 'KV_UNREACHABLE' });
    t.deepEqual(await db.sold(), [2]);
  },
);

withPostgres('the idle timeout is the option, or else the shorter of a minute and the setting', async (t) => {
  const client = await (await database(t)).client();
  const show = async (sql: pg.Client) =>
    Object.values((await sql.query('SHOW idle_in_transaction_session_timeout')).rows[0])[0];
  for (const [setting, expected] of [
    ['0', '1min'],
    ['1d', '1min'],
    ['20500ms', '20500ms'],
  ]) {
    await client.query(`SET idle_in_transaction_session_timeout = '${setting}'`);
    t.is(await fenced(client, fence(1n), show), expected);
    t.is(await fenced(client, fence(1n), show, { idleTimeoutMs: 300_000 }), '5min');
  }
});

withPostgres('fenced fails if work ignores a failed query, ends the transaction or releases the client', async (t) => {
  const { pool, sold } = await database(t);
  const misuses: [RegExp, (sql: pg.Client) => unknown][] = [
    [/ignored a failed query/, (sql) => sql.query('SELECT 1 / 0').catch(nothing)],
    [/ended the transaction/, (sql) => sql.query('ROLLBACK')],
    [/ended the transaction/, (sql) => void sql.query('ROLLBACK')],
    [/release\(\)/, (sql) => (sql as pg.PoolClient).release()],
  ];
  for (const [message, misuse] of misuses)
    await t.throwsAsync(
      fenced(pool, fence(1n), (sql) => sell(1)(sql).then(() => misuse(sql))),
      { code: 'KV_USAGE', message },
    );
  t.deepEqual([await sold(), pool.idleCount], [[], 1]);
});

withPostgres('a connection that breaks before the commit gives KV_UNREACHABLE and no error event', async (t) => {
  const db = await database(t);
  const breaks = [
    (sql: pg.Client) => sql.query('SELECT pg_terminate_backend(pg_backend_pid())'),
    (sql: pg.Client) => Promise.all([closing(sql), sql.connection.stream.destroy()]),
  ];
  for (const work of breaks) {
    for (const target of [db.pool, await db.client()]) {
      const failing = fenced(target, fence(1n), (sql) => sell(1)(sql).then((): unknown => work(sql)));
      t.like(await t.throwsAsync(failing), { code: 'KV_UNREACHABLE', outcome: 'not-done' });
    }
    t.is(db.pool.totalCount, 0);
  }
  t.deepEqual(await db.sold(), []);
});

withPostgres('a client whose rollback times out is closed, so that no query joins its transaction', async (t) => {
  const db = await database(t);
  await fenced(db.pool, fence(1n, 'other'), nothing);
  const previous = await openTransaction(db.pool, fence(1n));
  const client = await db.client({ query_timeout: 100 });
  await t.throwsAsync(fenced(client, fence(2n), nothing), { code: 'KV_UNREACHABLE', message: /timeout/ });
  await t.throwsAsync(sell(2)(client), { message: /not queryable/ });
  await previous.finish();
});

withPostgres('a rejected commit throws the error of pg, and an unanswered one KV_AMBIGUOUS', async (t) => {
  const db = await database(t);
  await db.pool.query('ALTER TABLE sale ADD UNIQUE (seat) DEFERRABLE INITIALLY DEFERRED');
  const previous = await openTransaction(db.pool, fence(1n, 'other'));
  await db.pool.query('SELECT');
  const client = await db.client();
  // The constraint makes both commits wait for the open transaction.
  const unanswered = t.throwsAsync(fenced(client, fence(1n, 'a'), sell(1)));
  const rejected = t.throwsAsync(fenced(db.pool, fence(1n, 'b'), sell(1)), { code: '23505' });
  await db.untilBlocked(2);
  client.connection.stream.destroy();
  t.like(await unanswered, { code: 'KV_AMBIGUOUS', outcome: 'unknown' });
  await previous.finish();
  await rejected;
});

withPostgres('a client that is busy, in a transaction or not connected is rejected and left alone', async (t) => {
  const db = await database(t);
  const client = await db.client();
  const first = fenced(client, fence(1n), sell(1));
  await t.throwsAsync(fenced(client, fence(1n, 'other'), sell(9)), { code: 'KV_USAGE', message: /pass a pool/ });
  await first;
  await client.query('BEGIN');
  await sell(2)(client);
  await t.throwsAsync(fenced(client, fence(1n), sell(9)), { code: 'KV_USAGE', message: /already in a transaction/ });
  await client.query('COMMIT');
  await t.throwsAsync(fenced(new pg.Client(db.url), fence(1n), sell(9)), { code: 'KV_USAGE', message: /connect/ });
  t.deepEqual(await db.sold(), [1, 2]);
});

withPostgres('a nested call fails if it would wait for the enclosing one, and otherwise runs', async (t) => {
  const { pool, sold } = await database(t);
  const ended = Promise.withResolvers<void>();
  const { later } = await fenced(pool, fence(1n), async (sql) => {
    await t.throwsAsync(fenced(sql, fence(1n, 'other'), sell(9)), { code: 'KV_USAGE' });
    await fenced(pool, fence(1n, 'other'), async (inner) => {
      await t.throwsAsync(fenced(pool, fence(1n), sell(9)), { code: 'KV_USAGE', message: /enclosing/ });
      await sell(1)(inner);
    });
    return { later: ended.promise.then(() => fenced(pool, fence(1n), sell(2))) };
  });
  ended.resolve();
  await later;
  t.deepEqual(await sold(), [1, 2]);
});

withPostgres("the guide's sellSeats sells a seat once, and fails after its lock has had a successor", async (t) => {
  const { pool } = await database(t);
  await pool.query('ALTER TABLE sale ALTER seat TYPE text');
  const example = codeBlocks('docs/guide/fencing.md').find(({ code }) => code.includes('sellSeats'));
  const sellSeats = new Function('fenced', `return ${example?.code.split('export ')[1]}`)(fenced);
  const kv = await node.client();
  const results = await Promise.all(['a', 'b', 'c'].map((seat, buyer) => sellSeats(kv, pool, [seat, 'x'], buyer)));
  t.deepEqual(results.sort(), [false, false, true]);
  await fenced(pool, fence(2n ** 64n - 1n, 'seats/z'), nothing);
  await t.throwsAsync(sellSeats(kv, pool, ['y', 'z'], 4), FENCED);
});

withPostgres('16 checkouts whose holders pause beyond their leases sell no seat twice and all end', async (t) => {
  t.is((await buildIfChanged(root)).exitCode, 0);
  const { url } = await database(t);
  const { address } = await node.node();
  const leaseMs = 1000;
  const checkOut = async (buyer: number) => {
    const row = [0, 1, 2].map((offset) => (buyer + offset) % 16);
    const seats = buyer % 2 === 0 ? row : row.toReversed();
    const pause = buyer % 4 === 3 ? 'before-transaction' : 'after-read';
    // Some of the paused transactions time out, and the others resume.
    const order: Order = {
      address,
      url,
      buyer,
      seats,
      leaseMs,
      pause,
      idleTimeoutMs: buyer % 4 === 1 ? leaseMs : 60_000,
    };
    const program = fileURLToPath(new URL('support/buyer.ts', import.meta.url));
    const child = spawn(process.execPath, [program, JSON.stringify(order)], { stdio: ['ignore', 'pipe', 'inherit'] });
    t.teardown(() => void child.kill('SIGKILL'));
    for await (const line of createInterface(child.stdout)) {
      if (line !== 'paused') return { buyer, seats, ...JSON.parse(line) };
      await sleep(2 * leaseMs);
      child.kill('SIGCONT');
    }
    throw new Error(`buyer ${buyer} has failed`);
  };
  const results = await Promise.all(Array.from({ length: 16 }, (_, buyer) => checkOut(buyer)));
  t.deepEqual(await queryPostgres(url, 'SELECT seat FROM sale GROUP BY seat HAVING count(*) > 1'), []);
  const sales = await queryPostgres(url, 'SELECT seat, buyer FROM sale');
  for (const { buyer, seats, hasBought, wasHeldAfterPause } of results) {
    t.false(wasHeldAfterPause);
    t.is(sales.filter((sale) => sale.buyer === buyer).length, hasBought ? seats.length : 0);
    t.true(sales.some(({ seat }) => seats.includes(seat)));
  }
});

withPostgres('a query that work sends after it has ended is rejected, and commits nothing', async (t) => {
  const db = await database(t);
  for (const target of [db.pool, await db.client()]) {
    const branches: Promise<unknown>[] = [];
    const failing = fenced(target, fence(1n), (sql) => {
      branches.push(
        sql.query('SELECT 1 / 0'),
        sql
          .query('SELECT 1')
          .catch(nothing)
          .then(() => sell(1)(sql)),
      );
      return Promise.all(branches);
    });
    await t.throwsAsync(failing, { message: /division by zero/ });
    await t.throwsAsync(branches[1] as Promise<unknown>, { code: 'KV_USAGE', message: /has ended/ });
    const leaked = await fenced(target, fence(1n), (sql) => sql);
    t.like(await new Promise((resolve) => leaked.query('INSERT INTO sale VALUES (2)', resolve)), { code: 'KV_USAGE' });
  }
  t.deepEqual(await db.sold(), []);
});
