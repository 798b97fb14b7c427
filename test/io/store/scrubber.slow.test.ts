/** S41: scrubbing a SQLite file removes deleted values while SQLite moves its pages, and changes no row. */
import { readFileSync, writeFileSync } from 'node:fs';
import { DatabaseSync } from 'node:sqlite';
import test, { type ExecutionContext } from 'ava';
import { Prng } from '../../../src/base/prng.ts';
import { Sqlite } from '../../../src/io/store/sqlite.ts';
import { SqliteFile } from '../../../src/io/store/sqlite-file.ts';
import { sqliteSiteOf } from './support/sqlite-site.ts';

const SECRET = 'SECRET';
const TABLES = ['keyval_keys', 'keyval_pieces'];

async function databaseOf(t: ExecutionContext, pragmas = ''): Promise<{ sqlite: Sqlite; path: string }> {
  const { path } = sqliteSiteOf(t);
  {
    using database = new DatabaseSync(path);
    database.exec(`${pragmas}; CREATE TABLE keyval_keys (key integer PRIMARY KEY, value blob) WITHOUT ROWID;
      CREATE TABLE keyval_pieces (key integer PRIMARY KEY, value blob)`);
  }
  const sqlite = new Sqlite(new SqliteFile(path, 0), false, t.fail);
  t.teardown(() => sqlite.close());
  return { sqlite, path };
}

for (const [seed, pageBytes] of [512, 512, 512, 1024, 4096, 4096, 65_536].entries())
  test(`a scrub between writes leaves no deleted value and all rows (pages of ${pageBytes} bytes, seed ${seed})`, async (t) => {
    t.timeout(120_000);
    const { sqlite, path } = await databaseOf(t, `PRAGMA page_size = ${pageBytes}`);
    const random = new Prng(seed);
    const models = TABLES.map(() => new Map<number, Buffer>());
    const change = async (count: number, text: () => string): Promise<void> => {
      await sqlite.begin('write');
      for (let left = count; left > 0; left -= 1) {
        const table = random.below(2);
        const model = models[table] as Map<number, Buffer>;
        // Negative row IDs have the longest encoding.
        const key = random.below(150) - 20;
        const drawn = random.below(random.below(4) === 0 ? 3 * pageBytes : pageBytes / 4);
        // SQLite overwrites a value of the same length without changing its cell.
        const value = Buffer.alloc(random.below(3) === 0 ? (model.get(key)?.length ?? drawn) : drawn, text());
        if (random.below(3) === 0 && model.delete(key))
          await sqlite.query(`DELETE FROM ${TABLES[table]} WHERE key = ?`, key);
        else {
          model.set(key, value);
          await sqlite.query(
            `INSERT INTO ${TABLES[table]} VALUES (?, ?) ON CONFLICT DO UPDATE SET value = excluded.value`,
            key,
            value,
          );
        }
      }
      await sqlite.query('COMMIT');
    };
    await change(500, () => (random.below(4) === 0 ? 'kept' : SECRET));
    await sqlite.begin('write');
    for (const [table, model] of models.entries()) {
      for (const [key, value] of model) {
        if (!value.includes(SECRET)) continue;
        // A short value takes the place of the secret, so that its page stays in use.
        model.set(key, Buffer.from('revoked'));
        await sqlite.query(`UPDATE ${TABLES[table]} SET value = ? WHERE key = ?`, Buffer.from('revoked'), key);
      }
    }
    await sqlite.query('COMMIT');
    sqlite.close();
    t.true(readFileSync(path).includes(SECRET));
    while ((await sqlite.scrub('id', 0)) !== 'done') await change(random.below(12), () => 'later');
    t.false(readFileSync(path).includes(SECRET));
    await sqlite.begin('read');
    t.deepEqual(await sqlite.query('PRAGMA integrity_check'), [['ok']]);
    for (const [table, model] of models.entries()) {
      const rows = (await sqlite.query(`SELECT key, value FROM ${TABLES[table]}`)) as [number, Uint8Array][];
      t.deepEqual([rows.length, rows.find(([key, value]) => !model.get(key)?.equals(value))], [model.size, undefined]);
    }
  });

test("a scrub is blocked by another connection's snapshot, whose rows it leaves intact", async (t) => {
  const { sqlite, path } = await databaseOf(t, 'PRAGMA journal_mode = WAL');
  using reader = new DatabaseSync(path);
  reader.exec(
    `INSERT INTO keyval_keys VALUES (1, '${SECRET}'); PRAGMA wal_checkpoint; BEGIN; SELECT 1 FROM keyval_pieces`,
  );
  await sqlite.begin('write');
  await sqlite.query('DELETE FROM keyval_keys');
  await sqlite.query('COMMIT');
  t.is(await sqlite.scrub('id', 1000), 'blocked');
  t.like(reader.prepare('SELECT value FROM keyval_keys').get(), { value: SECRET });
  reader.exec('COMMIT');
  t.deepEqual([await sqlite.scrub('id', Infinity), await sqlite.scrub('id', Infinity)], ['more', 'done']);
  t.false(Buffer.concat([readFileSync(path), readFileSync(`${path}-wal`)]).includes(SECRET));
});

test('a scrub rejects a file with auto_vacuum, whose pointer maps look like B-tree pages', async (t) => {
  const { sqlite } = await databaseOf(t, 'PRAGMA auto_vacuum = FULL');
  await t.throwsAsync(sqlite.scrub('id', Infinity), { message: /auto_vacuum/ });
});

test('a scrub reports a page whose sizes do not add up as damage, and does not change it', async (t) => {
  const { sqlite, path } = await databaseOf(t, 'PRAGMA journal_mode = WAL');
  const damaged = readFileSync(path).fill(1, 4096 + 7, 4096 + 100);
  writeFileSync(path, damaged);
  await t.throwsAsync(sqlite.scrub('id', Infinity), { message: /damaged at page 2/ });
  t.true(readFileSync(path).subarray(4096).equals(damaged.subarray(4096)));
});

test("SQLite's cache does not bring back the end of an overflow page that has been scrubbed", async (t) => {
  const { sqlite, path } = await databaseOf(t, 'PRAGMA journal_mode = WAL');
  const run = async (text: string, ...values: string[]): Promise<void> => {
    await sqlite.begin('write');
    await sqlite.query(text, ...values);
    await sqlite.query('COMMIT');
  };
  // The row needs a part of one overflow page, which is the last page of the file.
  const value = 'v'.repeat(4200);
  await run('INSERT INTO keyval_pieces VALUES (1, ?)', `${value}a`);
  sqlite.close();
  const file = readFileSync(path);
  writeFileSync(path, file.fill(SECRET, file.length - 100));
  await sqlite.scrub('id', 0);
  // A read would bypass the cache.
  await run('UPDATE keyval_pieces SET value = ?', `${value}c`);
  t.is(await sqlite.scrub('id', Infinity), 'more');
  await run('UPDATE keyval_pieces SET value = ?', `${value}b`);
  t.is(await sqlite.scrub('id', Infinity), 'done');
  t.false(readFileSync(path).includes(SECRET));
});
