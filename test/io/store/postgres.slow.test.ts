/** The PostgreSQL store: the common store tests, concurrent writers, and failures of the server. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import ava, { type ExecutionContext } from 'ava';
import pg from 'pg';
import { NewStore } from '../../../src/io/store/new-store.ts';
import { openStoreReader } from '../../../src/io/store/store-reader.ts';
import { PostgresServer, queryPostgres } from '../../../tools/postgres.ts';
import { needs } from '../../helpers/needs.ts';
import { A, B, C, compliance } from './support/compliance.ts';
import { LiveTable } from './support/live-table.ts';
import { pooledDatabase } from './support/pgbouncer.ts';
import {
  batchOf,
  fails,
  folderOf,
  holds,
  manyRows,
  marksOf,
  opened,
  type Row,
  type Site,
  step,
  storeOf,
  USER,
} from './support/stores.ts';

const test = needs('postgres').serial;
let server: PostgresServer;
let schemas = 0;

ava.before(async () => {
  server = await PostgresServer.create({ syncs: false });
});
ava.after.always(() => server?.close());

function siteAt(t: ExecutionContext, url: string): Site {
  const sql = async (text: string): Promise<string[]> =>
    (await queryPostgres(url, text)).map((row) => String(Object.values(row)[0]));
  return { url, folder: folderOf(t), sql };
}

/** Creates an empty schema for one test, which is much faster than creating a database. */
async function siteOf(t: ExecutionContext): Promise<Site> {
  schemas += 1;
  const site = siteAt(t, `${server.url()}?options=-csearch_path%3Ds${schemas}`);
  await site.sql(`CREATE SCHEMA s${schemas}`);
  return site;
}

/** Runs `text` in a transaction and leaves the transaction open. */
async function holding(t: ExecutionContext, site: Site, text: string): Promise<pg.Client> {
  const client = new pg.Client(site.url);
  await client.connect();
  t.teardown(() => client.end());
  await client.query(`BEGIN; ${text}`);
  return client;
}

async function untilWaiting(site: Site, count: number): Promise<void> {
  while ((await site.sql('SELECT pid FROM pg_locks WHERE NOT granted')).length < count) await sleep(20);
}

compliance(siteOf, test);

test('S9: if two clusters initialize the same empty database concurrently, exactly one of them gets to use it', async (t) => {
  const site = await siteOf(t);
  const gate = await holding(t, site, 'CREATE TABLE keyval_store ()');
  const all = Promise.all(
    ['aa', 'aa', 'bb', 'bb'].map((cluster) =>
      opened(t, site, { cluster }).then(
        () => 'open',
        (error) => error.category,
      ),
    ),
  );
  await untilWaiting(site, 4);
  await gate.query('ROLLBACK');
  t.regex((await all).join(), /^(open,open,unfit,unfit|unfit,unfit,open,open)$/);
});

test('S6: only the node that most recently became primary of a partition can write its rows', async (t) => {
  const site = await siteOf(t);
  const one = await opened(t, site);
  const two = await opened(t, site, { incarnation: 'two' });
  t.deepEqual((await two.write(batchOf(step(0, [B])))).leftOut, [0]);
  await marksOf(two, 2);
  t.like(await one.claim([{ partition: 0, epoch: 1 }]), [{ writer: 'two', writerEpoch: 2 }]);
  for (const store of [one, two]) t.deepEqual((await store.write(batchOf(step(0, [A])))).leftOut, [0]);
  const { leftOut } = await two.write(batchOf(step(0, [B], { writerEpoch: 2 }), step(0, [], { partition: 3 })));
  t.deepEqual(leftOut, [3]);
  await holds(t, one, [B]);
});

test('S6: a batch of differences skips a copy with another writer, epoch or revision, or without a watermark row', async (t) => {
  const changes = ["writer = 'two'", 'writer_epoch = 2', 'epoch = 7', 'operation = 7', 'partition = 3'];
  for (const change of changes) {
    const site = await siteOf(t);
    const store = await opened(t, site);
    await store.write(batchOf(step(0, [A]), step(0, [A], { partition: 1 })));
    await site.sql(`UPDATE keyval_partitions SET ${change} WHERE partition = 1`);
    const others = 'SELECT p::text FROM keyval_partitions p WHERE partition > 0 ORDER BY partition';
    const before = await site.sql(others);
    const { leftOut } = await store.write(batchOf(step(1, [B], { keys: 2 }), step(1, [B], { partition: 1 })));
    t.deepEqual([leftOut, await site.sql(others)], [[1], before], change);
    t.deepEqual(await site.sql('SELECT count(*) FROM keyval_keys WHERE partition = 1'), ['1']);
    await holds(t, store, [A, B]);
  }
});

test('S6: a batch of differences fails once another cluster has taken the store over', async (t) => {
  const site = await siteOf(t);
  const store = await opened(t, site);
  await store.write(batchOf(step(0, [A])));
  await site.sql("UPDATE keyval_store SET cluster = 'bb'");
  await fails(t, store.write(batchOf(step(1, [B], { keys: 2 }))), 'transient', /belongs to cluster bb/);
  t.deepEqual(await site.sql('SELECT operation FROM keyval_partitions WHERE partition = 0'), ['1']);
});

test('S1: if the BEGIN of a batch fails, the statements that were sent with it advance no watermark', async (t) => {
  const site = await siteOf(t);
  let breaksBegin = false;
  const proxy = createServer((client) => {
    const upstream = connect(server.port, '127.0.0.1').on('error', () => client.destroy());
    upstream.pipe(client);
    client.on('error', () => {}).on('close', () => upstream.end());
    client.on('data', (chunk: Buffer) => {
      if (breaksBegin && chunk.includes('BEGIN')) chunk.write('BEGAN', chunk.indexOf('BEGIN'));
      upstream.write(chunk);
    });
  }).listen(0, '127.0.0.1');
  await once(proxy, 'listening');
  t.teardown(() => void proxy.close());
  const url = site.url.replace(`:${server.port}/`, `:${(proxy.address() as AddressInfo).port}/`);
  const store = await opened(t, { ...site, url });
  await store.write(batchOf(step(0, [A])));
  breaksBegin = true;
  await fails(t, store.write(batchOf(step(1, [B], { keys: 2 }))), 'transient', /BEGAN/);
  breaksBegin = false;
  t.deepEqual(await marksOf(store), [1]);
});

test('S7: a batch locks its watermarks in ascending order, so that it cannot deadlock with a claim', async (t) => {
  const site = await siteOf(t);
  const store = await opened(t, site);
  await store.write(batchOf(step(0, []), step(0, [], { partition: 1 })));
  // An update moves the first watermark behind the second in the table's file.
  await store.write(batchOf(step(1, [])));
  const gate = await holding(t, site, 'SELECT 1 FROM keyval_partitions WHERE partition = 0 FOR UPDATE');
  const written = store.write(batchOf(step(2, [A]), step(1, [A], { partition: 1 })));
  await untilWaiting(site, 1);
  await gate.query('SELECT 1 FROM keyval_partitions WHERE partition = 1 FOR UPDATE NOWAIT; COMMIT');
  t.deepEqual((await written).leftOut, []);
});

test('S7: a node can update its heartbeat row while a table lock blocks its data writes', async (t) => {
  const site = await siteOf(t);
  const [one, again] = [await opened(t, site), await opened(t, site)];
  const gate = await holding(t, site, 'LOCK keyval_keys');
  const batch = batchOf(step(0, manyRows(30, 2 ** 17)));
  let pages = 0;
  const next = () => {
    pages += 1;
    return batch.next();
  };
  const written = one.write({ ...batch, next });
  await untilWaiting(site, 1);
  const marks = marksOf(again);
  await Promise.race([marks, untilWaiting(site, 2)]);
  t.is((await one.beat(true)).length, 1);
  t.true(pages <= 8, `${pages} pages`);
  await gate.query('COMMIT');
  await written;
  t.deepEqual(await marks, [1]);
});

test("S7, S23: keyval's write transactions set their own timeouts and force synchronous_commit on", async (t) => {
  const site = await siteOf(t);
  const store = await opened(t, { ...site, url: `${site.url}%20-csynchronous_commit%3Doff` });
  const names = ['synchronous_commit', 'statement_timeout', 'idle_in_transaction_session_timeout', 'tcp_user_timeout'];
  await site.sql(
    `ALTER TABLE keyval_keys ADD seen text DEFAULT concat_ws(' ', ${names.map((name) => `current_setting('${name}')`)})`,
  );
  await store.write(batchOf(step(0, [A])));
  t.deepEqual(await site.sql('SELECT seen FROM keyval_keys'), ['on 30s 50s 30000']);
});

test('S23: on a direct connection, the statements of a batch are prepared', async (t) => {
  const site = await siteOf(t);
  const store = await opened(t, site);
  await site.sql(`CREATE FUNCTION prepared() RETURNS text LANGUAGE sql
    AS $$ SELECT string_agg(name, ' ' ORDER BY name) FROM pg_prepared_statements $$`);
  await site.sql('ALTER TABLE keyval_keys ADD seen text DEFAULT prepared()');
  await store.write(batchOf(step(0, [A])));
  t.deepEqual(await site.sql('SELECT seen FROM keyval_keys'), ['keyval_advance keyval_owner keyval_put']);
});

needs('postgres', 'pgbouncer').serial(
  'S23: behind a transaction pooler, nodes share a server connection, apply their timeouts and leave no session state',
  async (t) => {
    const site = siteAt(t, await pooledDatabase(t, server));
    const { sql } = site;
    const [one, two] = [await opened(t, site), await opened(t, site)];
    await sql("ALTER TABLE keyval_keys ADD seen text DEFAULT current_setting('statement_timeout')");
    await one.write(batchOf(step(0, [A])));
    await two.write(batchOf(step(1, [B], { keys: 2 })));
    await one.write(batchOf(step(2, [C], { keys: 3 })));
    await holds(t, two, [A, B, C]);
    t.deepEqual(await sql('SELECT DISTINCT seen FROM keyval_keys'), ['30s']);
    t.deepEqual([await sql('SHOW statement_timeout'), await sql('TABLE pg_prepared_statements')], [['0'], []]);
  },
);

test('S13: if PostgreSQL rejects some rows of a batch, they are reported and the rest is written', async (t) => {
  const site = await siteOf(t);
  const store = await opened(t, site);
  await store.write(batchOf(step(0, [A, B, C])));
  await site.sql("ALTER TABLE keyval_keys ADD CONSTRAINT polite CHECK (value <> 'rude')");
  const good = manyRows(700, 1000);
  const long = 'z'.repeat(2000);
  const rows: Row[] = [['b', '', 0], ['a', 'rude', 2], ...good, [long, 'rude', 3]];
  const { refused } = await store.write(batchOf(step(1, rows, { keys: 703 })));
  t.deepEqual(
    refused.map(({ key, operation }) => `${Buffer.from(key)} ${operation}`),
    ['a 2', `${long} 3`],
  );
  t.regex(String(refused[0]?.reason), /polite.*23514/);
  await holds(t, store, [C, ...good]);
  await site.sql('ALTER TABLE keyval_partitions ADD CONSTRAINT early CHECK (operation < 3)');
  await fails(t, store.write(batchOf(step(2, [A]))), 'transient', /early/);
  await holds(t, store, [C, ...good]);
});

test('S13: if PostgreSQL rejects one row of a small batch, the other writes and deletes still succeed', async (t) => {
  const site = await siteOf(t);
  const store = await opened(t, site);
  await store.write(batchOf(step(0, [A, B])));
  await site.sql("ALTER TABLE keyval_keys ADD CONSTRAINT polite CHECK (value <> 'rude')");
  const { refused } = await store.write(batchOf(step(1, [['b', '', 0], ['a', 'rude', 2], C], { keys: 2 })));
  t.like(refused, [{ operation: 2 }]);
  await holds(t, store, [C]);
});

test('S26: a restore commits no partition if PostgreSQL rejects one of its rows', async (t) => {
  const site = await siteOf(t);
  await storeOf(t, site).open({ ...USER, partitions: 2 });
  await site.sql("ALTER TABLE keyval_keys ADD CONSTRAINT polite CHECK (value <> 'rude')");
  const batch = batchOf(step(0, [A]), step(0, [B, ['c', 'rude', 1]], { partition: 1 }));
  const marks = batch.parts.map(({ to }) => to);
  await t.throwsAsync(
    new NewStore(site.url, t.log).write(USER.cluster, marks, [batch.next()?.rows as Uint8Array].values()),
    {
      code: 'KV_STORE',
      message: /rejected a key.*polite.*delete the unfinished store/,
    },
  );
  t.deepEqual(await site.sql('SELECT partition FROM keyval_partitions WHERE cluster IS NOT NULL'), []);
  t.deepEqual(await site.sql('SELECT partition FROM keyval_keys'), []);
});

test('S26: a batch writes nothing if the store skips a required part', async (t) => {
  const store = await opened(t, await siteOf(t));
  t.like(await store.write(batchOf(step(0, [A]), step(5, [B], { partition: 1, isRequired: true }))), {
    leftOut: [0, 1],
  });
  t.deepEqual(await marksOf(store), []);
});

test('S13: a row that PostgreSQL rejects during a comparison is not reported if its key changes before the commit', async (t) => {
  const site = await siteOf(t);
  const store = await opened(t, site);
  await store.write(batchOf(step(0, [A])));
  await site.sql("ALTER TABLE keyval_keys ADD CONSTRAINT polite CHECK (value <> 'rude')");
  const table = new LiveTable([...['a', 'b', 'c', 'd'].map((key): Row => [key, 'rude', 1]), ...manyRows(200, 1000)]);
  const { refused } = await store.write(
    table.compare((page) => {
      if (page !== 1) return;
      table.put('a', 'polite');
      table.remove('b');
      table.put('c', 'rude');
    }),
  );
  t.deepEqual(refused.map(({ key }) => `${Buffer.from(key)}`).sort(), ['c', 'd']);
  await holds(
    t,
    store,
    table.compared.rows.filter(([, value]) => value !== 'rude'),
  );
});

test('S13: a full disk fails the entire batch instead of being blamed on one row', async (t) => {
  const site = await siteOf(t);
  const store = await opened(t, site);
  await store.write(batchOf(step(0, [A])));
  await site.sql(`CREATE FUNCTION fill() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END';
    CREATE TRIGGER filled BEFORE INSERT ON keyval_keys EXECUTE FUNCTION fill()`);
  await fails(t, store.write(batchOf(step(1, [B]))), 'transient', /53100.*free some space/);
  const standby = storeOf(t, { ...site, url: `${site.url}%20-cdefault_transaction_read_only%3Don` });
  await standby.open(USER);
  await fails(t, marksOf(standby), 'read-only', /read-only/);
  await holds(t, standby, [A]);
});

test("S9: a node's heartbeat increments its own row in the database and deletes the rows of long-gone nodes", async (t) => {
  const site = await siteOf(t);
  const store = await opened(t, site);
  await site.sql(`INSERT INTO keyval_nodes VALUES ('old', 'x', 5, 0), ('recent', 'y', 7, ${Date.now()})`);
  t.deepEqual(
    (await store.beat(false)).map(({ beats }) => beats),
    [5, 7],
  );
  await store.beat(true);
  t.deepEqual(await store.beat(true), [
    { incarnation: 'one', address: USER.address, beats: 2 },
    { incarnation: 'recent', address: 'y', beats: 7 },
  ]);
});

test('S23: the password can come from PGPASSWORD or a password file, and is never printed', async (t) => {
  const site = await siteOf(t);
  const wrong = storeOf(t, { ...site, url: site.url.replace(server.password, 'hunter2') });
  await fails(t, wrong.open(USER), 'transient', /^(?!.*hunter2)password authentication failed/);
  const bare = { ...site, url: site.url.replace(`:${server.password}`, '') };
  t.is(wrong.name, bare.url);
  process.env.PGPASSFILE = join(site.folder, 'pgpass');
  process.env.PGPASSWORD = server.password;
  await opened(t, bare);
  delete process.env.PGPASSWORD;
  await fails(t, opened(t, bare), 'transient', /requires a password/);
  writeFileSync(process.env.PGPASSFILE, `127.0.0.1:*:*:keyval:${server.password}\n`, { mode: 0o600 });
  await opened(t, bare);
});

/** Creates a role whose search path is a schema of its own, followed by the schema of `site`. */
async function roleAfter(site: Site, grant: string | null): Promise<Site & { readonly role: string }> {
  const role = `r${schemas}`;
  await site.sql(`CREATE ROLE ${role} LOGIN PASSWORD '${server.password}'; CREATE SCHEMA AUTHORIZATION ${role};
    GRANT USAGE ON SCHEMA s${schemas} TO ${role}`);
  if (grant !== null) await site.sql(`GRANT ${grant} ON ALL TABLES IN SCHEMA s${schemas} TO ${role}`);
  return { ...site, role, url: site.url.replace('//keyval:', `//${role}:`).replace('%3D', '%3D$user,') };
}

const tablesOf = (site: Site, schema: string): Promise<string[]> =>
  site.sql(`SELECT tablename FROM pg_tables WHERE schemaname = '${schema}'`);

for (const grant of [null, 'SELECT'])
  test(`S23: a node whose PostgreSQL role has ${grant ?? 'no'} access to another cluster's tables creates its own tables in its own schema`, async (t) => {
    const site = await siteOf(t);
    const other = await opened(t, site, { cluster: 'bb' });
    await other.write(batchOf(step(0, [A])));
    const own = await roleAfter(site, grant);
    const store = await opened(t, own);
    await store.write(batchOf(step(0, [B])));
    await holds(t, store, [B]);
    t.is((await tablesOf(site, own.role)).length, 5);
    // The table of the other store does not replace a dropped one, even if the role may write it.
    await site.sql(`GRANT ALL ON keyval_keys TO ${own.role}; DROP TABLE ${own.role}.keyval_keys`);
    await (await opened(t, own)).write(batchOf(step(0, [C], { isWhole: true })));
    t.is((await tablesOf(site, own.role)).length, 5);
    await holds(t, other, [A]);
  });

test('S23: a node reuses its existing tables even if their schema is not first in search_path', async (t) => {
  const site = await siteOf(t);
  await (await opened(t, site)).write(batchOf(step(0, [A])));
  const later = await roleAfter(site, 'ALL');
  const store = await opened(t, later);
  await holds(t, store, [A]);
  await site.sql(`REVOKE ALL ON ALL TABLES IN SCHEMA s${schemas} FROM ${later.role}`);
  await fails(t, store.open(USER), 'transient', /42501/);
  t.deepEqual(await tablesOf(site, later.role), []);
});

for (const [lost, object] of [
  ['ALL', 'ALL TABLES IN SCHEMA'],
  ['INSERT, UPDATE, DELETE', 'ALL TABLES IN SCHEMA'],
  ['USAGE', 'SCHEMA'],
])
  test(`S23: a restarted node fails instead of creating new tables if its PostgreSQL role has lost the privilege ${lost} on ${object}`, async (t) => {
    const site = await siteOf(t);
    await (await opened(t, site)).write(batchOf(step(0, [A])));
    const later = await roleAfter(site, 'ALL');
    await site.sql(`REVOKE ${lost} ON ${object} s${schemas} FROM ${later.role}`);
    const store = storeOf(t, later);
    const user = { ...USER, hasUsedStore: true };
    await fails(t, store.open(user), 'transient', new RegExp(`no access to the keyval tables in schema s${schemas}`));
    const adopter = storeOf(t, later, { adopt: USER.cluster });
    await fails(t, adopter.open({ ...USER, cluster: 'bb' }), 'transient', /no access to the keyval tables/);
    t.deepEqual(await tablesOf(site, later.role), []);
    await site.sql(`GRANT ${lost} ON ${object} s${schemas} TO ${later.role}`);
    await store.open(user);
    await holds(t, store, [A]);
  });

test('S23: a node creates its own tables if the tables found through search_path belong to another cluster', async (t) => {
  const site = await siteOf(t);
  await opened(t, site, { cluster: 'bb' });
  const own = await roleAfter(site, 'SELECT');
  const store = storeOf(t, own);
  await store.open({ ...USER, hasUsedStore: true });
  await site.sql(`REVOKE ALL ON keyval_store FROM ${own.role}; DROP TABLE ${own.role}.keyval_store`);
  await store.open({ ...USER, hasUsedStore: true });
  t.is((await tablesOf(site, own.role)).length, 5);
});

test("S23: a backup needs only the SELECT privilege, even if the tables' schema is not first in search_path", async (t) => {
  const site = await siteOf(t);
  await opened(t, site);
  const warnings: string[] = [];
  const { url } = await roleAfter(site, 'SELECT');
  const reader = await openStoreReader(`${url}&schema=app`, (message) => warnings.push(message));
  await reader.close();
  t.is(reader.cluster, USER.cluster);
  t.regex(warnings.join(), /^the parameter schema is unknown/);
});

test('S7: calls to a database that hangs time out, and close() still returns', async (t) => {
  const site = await siteOf(t);
  let hangs = false;
  const relay = createServer((near) => {
    const far = connect(server.port, '127.0.0.1');
    for (const [from, to] of [
      [near, far],
      [far, near],
    ] as const) {
      from.on('data', (bytes) => hangs || to.write(bytes));
      for (const event of ['error', 'close']) from.on(event, () => to.destroy());
    }
  }).listen(0, '127.0.0.1');
  t.teardown(() => void relay.close());
  await once(relay, 'listening');
  const relayed = { ...site, url: site.url.replace(`:${server.port}/`, `:${(relay.address() as AddressInfo).port}/`) };
  const patient = await opened(t, relayed);
  const hasty = storeOf(t, relayed, { limits: { replyMs: 700 } });
  // On a busy machine, opening the store may time out even before the relay hangs.
  while (await hasty.open(USER).catch(() => true));
  hangs = true;
  await fails(t, hasty.write(batchOf(step(0, [A]))), 'transient', /no reply within 700 ms/);
  await fails(t, hasty.beat(true), 'transient', /timeout/);
  await Promise.all([fails(t, marksOf(patient), 'transient', /closed/), patient.close()]);
});

test("a database call fails if the store's worker thread does not reply in time", async (t) => {
  const site = await siteOf(t);
  await holding(t, site, 'CREATE TABLE keyval_store ()');
  await fails(t, opened(t, site, { limits: { silenceMs: 1 } }), 'transient', /worker thread was blocked/);
});

test('S23: the store reconnects after the server has crashed and restarted', async (t) => {
  const store = await opened(t, await siteOf(t));
  await store.write(batchOf(step(0, [A])));
  await store.beat(true);
  await server.stop('crash');
  await fails(t, store.write(batchOf(step(1, [B]))), 'transient', /cannot be reached/);
  await server.start();
  await holds(t, store, [A]);
  t.like(await store.beat(true), [{ beats: 2 }]);
});
