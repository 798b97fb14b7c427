/** Runs examples/fenced-rows.ts with real locks against PostgreSQL, compiled to WebAssembly. */
import { PGlite } from '@electric-sql/pglite';
import test from 'ava';
import {
  type Connection,
  fenced,
  LateWriteError,
  payOpenInvoices,
  setState,
  tables,
} from '../../examples/fenced-rows.ts';
import { type Client, type RunningNode, startNode } from '../../src/index.ts';
import { PausedHolder } from './support/paused.ts';

/** Long enough for a holder that has just started on a busy machine to report its token. */
const LEASE_MS = 2000;
const LARGEST_TOKEN = 2n ** 64n - 1n;
const late = { instanceOf: LateWriteError };

let node: RunningNode;
let kv: Client;
let db: PGlite;

test.before('start a node and a database', async () => {
  [node, db] = await Promise.all([startNode({ port: 0, logLevel: 'silent' }), PGlite.create()]);
  await node.ready();
  kv = await node.client();
  for (const table of tables) await db.query(table);
});

test.beforeEach(async () => {
  await db.exec("DELETE FROM fence; DELETE FROM invoice; INSERT INTO invoice VALUES ('7', 'open'), ('8', 'open')");
});

test.after.always('stop the node and the database', async () => {
  await kv.close();
  await node.close();
  await db.close();
});

async function states(): Promise<string[]> {
  const { rows } = await db.query<{ state: string }>('SELECT state FROM invoice ORDER BY id');
  return rows.map(({ state }) => state);
}

for (const write of ['row', 'guard'] as const) {
  test.serial(`PostgreSQL rejects the late write of a paused lock holder (${write} fencing)`, async (t) => {
    const task = { address: node.address, key: 'invoices', leaseMs: LEASE_MS, write, url: '' };
    const former = await PausedHolder.of(t, task, db);
    await using lock = await kv.lock('invoices'); // This waits until the paused holder's lease expires.
    t.true(lock.token > former.token);
    if (write === 'row') await setState(db, lock, '7', 'paid');
    else await fenced(db, lock, () => db.query("UPDATE invoice SET state = 'paid'"));
    t.deepEqual(await former.goOn(), { outcome: 'LateWriteError', held: false, another: true });
    t.true(lock.held);
    t.deepEqual(await states(), write === 'row' ? ['paid', 'open'] : ['paid', 'paid']);
  });
}

test.serial('each lock holder can write a PostgreSQL row several times with the same fencing token', async (t) => {
  for (const state of ['sent', 'paid'])
    await kv.lock('invoices', async (lock) => {
      await setState(db, lock, '7', 'checked');
      await setState(db, lock, '7', state);
    });
  t.deepEqual(await states(), ['paid', 'open']);
});

test.serial(
  'in the PostgreSQL fencing example, even a read-only transaction records its fencing token, so a later write with an older token fails',
  async (t) => {
    const claimed = { key: 'invoices', token: 9n };
    await fenced(db, claimed, () => db.query('SELECT state FROM invoice'));
    await t.throwsAsync(
      fenced(db, { ...claimed, token: 8n }, () => db.query("UPDATE invoice SET state = 'late'")),
      late,
    );
    t.deepEqual(await states(), ['open', 'open']);
  },
);

test.serial('an SQL transaction that rolls back does not record its fencing token', async (t) => {
  const fail = (): Promise<never> => Promise.reject(new RangeError('of the work'));
  await t.throwsAsync(fenced(db, { key: 'invoices', token: 9n }, fail), { instanceOf: RangeError });
  t.is(await fenced(db, { key: 'invoices', token: 8n }, async () => 'done'), 'done');
});

test.serial('the example function payOpenInvoices() pays each open invoice exactly once', async (t) => {
  t.is(await payOpenInvoices(kv, db), 2);
  t.deepEqual(await states(), ['paid', 'paid']);
  t.is(await payOpenInvoices(kv, db), 0);
});

test.serial('the PostgreSQL example compares fencing tokens correctly above the maximum of bigint', async (t) => {
  await setState(db, { key: 'invoices', token: 2n ** 63n }, '7', 'half way');
  await setState(db, { key: 'invoices', token: LARGEST_TOKEN }, '7', 'last');
  await t.throwsAsync(setState(db, { key: 'invoices', token: LARGEST_TOKEN - 1n }, '7', 'late'), late);
  t.is(await fenced(db, { key: 'invoices', token: LARGEST_TOKEN }, async () => 'done'), 'done');
  await t.throwsAsync(
    fenced(db, { key: 'invoices', token: 2n ** 63n }, async () => 'done'),
    late,
  );
  const { rows } = await db.query<{ token: string }>('SELECT token FROM fence');
  t.is(BigInt(rows[0]?.token ?? 0), LARGEST_TOKEN);
  t.deepEqual(await states(), ['last', 'open']);
  await t.throwsAsync(db.query('SELECT $1::bigint', [String(2n ** 63n)]), { message: /out of range/ });
});

test.serial('the example function payOpenInvoices() pays no invoice while another client holds the lock', async (t) => {
  await using rival = await node.client();
  const lock = await rival.lock('invoices');
  const paying = payOpenInvoices(kv, db);
  await new Promise((resolve) => lock.on('wanted', resolve));
  t.deepEqual(await states(), ['open', 'open']);
  await lock.release();
  t.is(await paying, 2);
});

test.serial(
  'the example function payOpenInvoices() pays no invoice if another client takes over the lock before the SQL transaction starts',
  async (t) => {
    await using rival = await node.client();
    const delayed: Connection = {
      async query(text, values) {
        if (text === 'BEGIN') {
          await rival.admin().breakLock('invoices');
          await rival.lock('invoices', (lock) => fenced(db, lock, async () => undefined));
        }
        return db.query(text, values);
      },
    };
    await t.throwsAsync(payOpenInvoices(kv, delayed), late);
    t.deepEqual(await states(), ['open', 'open']);
  },
);
