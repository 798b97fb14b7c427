/** The change log of a SQLite store: when it is used, how it is merged, and what survives crashes and damage (S38). */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, copyFileSync, openSync, readFileSync } from 'node:fs';
import { backup, DatabaseSync } from 'node:sqlite';
import { setTimeout as delay } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { MERGE_BY_SIZE } from '../../../src/base/merge-delay.ts';
import { Prng } from '../../../src/base/prng.ts';
import type { Batch, StorePort } from '../../../src/durable/store-port.ts';
import { ChangeLog } from '../../../src/io/store/change-log.ts';
import { defaultLimits, type StoreLimits, type StoreSettings } from '../../../src/io/store/messages.ts';
import { SqlStore } from '../../../src/io/store/sql-store.ts';
import { Sqlite } from '../../../src/io/store/sqlite.ts';
import { SqliteFile } from '../../../src/io/store/sqlite-file.ts';
import { openStoreReader } from '../../../src/io/store/store-reader.ts';
import { until } from '../../../tools/until.ts';
import { released } from '../../../tools/upgrade/versions.ts';
import { needs } from '../../helpers/needs.ts';
import { A, B, C } from './support/compliance.ts';
import { rowsAfter } from './support/endless-writer.ts';
import { formatOf, keysInTables, readOffline, type SqliteSite, sqliteSiteOf } from './support/sqlite-site.ts';
import {
  batchOf,
  copyIn,
  fails,
  holds,
  manyRows,
  marksOf,
  opened,
  type Part,
  type Row,
  revision,
  step,
  USER,
} from './support/stores.ts';

/** With these limits, every load is heavy. With this delay, no merge ever becomes due. */
const HEAVY = { burstRows: Number.NEGATIVE_INFINITY, mergeMs: 3_600_000 };
const FOREVER_MS = 1e12;
const REMOVE_A: Row = ['a', '', 0];

const deferred = (...parts: Part[]): Batch => ({ ...batchOf(...parts), deferMs: FOREVER_MS });
const loggedBytes = async (site: SqliteSite) => Number(await site.sql('SELECT total(length(rows)) FROM keyval_log'));

async function copyOf(t: ExecutionContext, site: SqliteSite): Promise<SqliteSite> {
  const copy = sqliteSiteOf(t);
  await site.sql(`VACUUM INTO '${copy.path}'`);
  return copy;
}

/** Returns a store whose tables hold A and whose log adds B, and then C while it removes A. */
async function withLog(t: ExecutionContext, deferMs = FOREVER_MS) {
  const site = sqliteSiteOf(t);
  const store = await opened(t, site, { limits: HEAVY });
  await store.write(batchOf(step(0, [A])));
  await store.write({ ...batchOf(step(1, [B], { keys: 2 })), deferMs });
  await store.write({ ...batchOf(step(2, [REMOVE_A, C], { keys: 2 })), deferMs });
  return { site, store };
}

/** Opens a store in the test's thread, so that the test decides when each slice of a merge runs. */
async function manualStore(t: ExecutionContext, more: Partial<StoreLimits> = {}, deferMs = 30_000) {
  const site = sqliteSiteOf(t);
  const limits = { ...defaultLimits, ...HEAVY, sliceMs: 0, ...more };
  const database = new Sqlite(new SqliteFile(site.path, 0), false, () => {});
  t.teardown(() => database.close());
  const settings = { limits, adopt: null, isReadOnly: false } as StoreSettings;
  const store = new SqlStore({ database, journal: null, log: new ChangeLog(database, limits) }, settings, null);
  await store.open(USER);
  const write = (...parts: Part[]) => {
    const batch = batchOf(...parts);
    return store.write(batch.parts, async () => batch.next(), deferMs);
  };
  const read = (partition: number, take: (rows: Uint8Array) => void) =>
    store.read(partition, async (rows) => take(rows));
  await write(step(0, []));
  return { site, database, write, read, store, mergeSlice: () => store.mergeLog(0) };
}

/** A key range has 32 KiB, and a sorted chunk has about three rows of `withRanges`. */
const SMALL_RANGES = { logBytes: 2 ** 19 };

/** Returns a store whose log has several key ranges, and a function that logs further puts and removals in all of them. */
async function withRanges(t: ExecutionContext) {
  const store = await manualStore(t, SMALL_RANGES, FOREVER_MS);
  const random = new Prng(4);
  const model = new Map<string, Row>();
  let from = 1;
  const change = (count: number) => {
    const rows = Array.from({ length: count }, (): Row => {
      const index = random.below(1000);
      // The tables order long keys with a common start by their hashes.
      const key = index % 200 === 0 ? `${index}`.padStart(1100, '5') : `${index}`;
      return random.below(5) === 0 ? [key, '', 0] : [key, `${from}`, from + 1];
    });
    for (const row of rows) model.set(row[0], row);
    return store.write(
      step(from++, [...new Map(rows.map((row) => [row[0], row])).values()], { keys: expected().length }),
    );
  };
  const expected = (): Row[] =>
    [...model.values()].filter((row) => row[2] > 0).sort(([one], [other]) => (one < other ? -1 : 1));
  // While another partition has most of the log, the chunks of this one are not sorted.
  for (const part of [step(0, []), step(1, manyRows(200, 1000))]) await store.write({ ...part, partition: 1 });
  for (let batches = 0; batches < 13; batches += 1) await change(400);
  await store.store.drop(1, null);
  return { ...store, change, expected };
}

test('S38: a node, an offline reader and a copy made with VACUUM INTO all see the rows in the log', async (t) => {
  const { site, store } = await withLog(t);
  t.deepEqual([await formatOf(site), await keysInTables(site), await marksOf(store)], ['3', ['a'], [3]]);
  await holds(t, store, [B, C]);
  t.deepEqual(await readOffline(site), { rows: [B, C], damage: null });
  await holds(t, await opened(t, await copyOf(t, site)), [B, C]);
});

test('S38: closing a store leaves complete tables in format 1, also if the log is from a killed node', async (t) => {
  const { site, store } = await withLog(t);
  const [killed, unused] = [await copyOf(t, site), sqliteSiteOf(t)];
  await opened(t, unused);
  await store.close();
  await (await opened(t, killed)).close();
  const columns = "SELECT s.name || '.' || c.name FROM sqlite_schema s, pragma_table_info(s.name) c ORDER BY 1";
  for (const one of [site, killed]) {
    t.deepEqual([await formatOf(one), await keysInTables(one)], ['1', ['b', 'c']]);
    t.deepEqual(await one.sql(columns), await unused.sql(columns));
  }
});

test('S38: rows go directly to the tables under a light load, with store-merge=immediate, or if they are large', async (t) => {
  const cases = [
    [{}, deferred, manyRows(100, 10)],
    [HEAVY, batchOf, manyRows(100, 10)],
    [HEAVY, deferred, manyRows(100, 3000)],
  ] as const;
  for (const [limits, toBatch, rows] of cases) {
    const site = sqliteSiteOf(t);
    const store = await opened(t, site, { limits });
    for (const part of [step(0, []), step(1, rows)]) await store.write(toBatch(part));
    t.deepEqual([await formatOf(site), (await keysInTables(site)).length], ['1', 100]);
  }
});

test('S38: the log is merged in the background when it is due, and removed when deferring ends', async (t) => {
  const { site, store } = await withLog(t, 300);
  await until(async () => `${await keysInTables(site)}` === 'b,c');
  await store.write(batchOf(step(3, [A], { keys: 3 })));
  await until(async () => (await formatOf(site)) === '1');
  await holds(t, store, [A, B, C]);
});

test('S38: batches commit between the slices of a merge, and a crash after any slice loses nothing', async (t) => {
  const { site, write, mergeSlice } = await manualStore(t);
  const rows = manyRows(300, 1000);
  await write(step(1, rows));
  let from = 2;
  for (; (await mergeSlice()) === 'more' && from < 5; from += 1) {
    // The pass has merged the first key, but not the last.
    for (const at of [0, 299]) rows[at] = [rows[at]?.[0] as string, `rewritten ${from}`, from + 1];
    await write(step(from, [rows[0], rows[299]] as Row[], { keys: 300 }));
    t.true((await keysInTables(site)).length < 300);
    const killed = await copyOf(t, site);
    await (await opened(t, killed)).close();
    await holds(t, await opened(t, killed), rows);
  }
  while ((await mergeSlice()) !== 'done');
  t.deepEqual([from, await readOffline(site)], [5, { rows, damage: null }]);
});

test('S38: each merged key range leaves the log, and a crash between two ranges loses nothing', async (t) => {
  const { site, change, expected, mergeSlice } = await withRanges(t);
  for (let ranges = 0; ranges < 3; ranges += 1) {
    const before = await loggedBytes(site);
    t.is(await mergeSlice(), 'more');
    const merged = before - (await loggedBytes(site));
    t.true(merged > 0 && merged < 2 ** 16, `${merged} of ${before} bytes were merged`);
    await change(50);
    const killed = await copyOf(t, site);
    const restarted = await opened(t, killed, { limits: SMALL_RANGES });
    await holds(t, restarted, expected());
    await restarted.close();
    t.is(await formatOf(killed), '1');
    await holds(t, await opened(t, killed), expected());
  }
});

needs('git-history')(
  'S38: a released build reads and merges a store that crashed between two key ranges',
  async (t) => {
    t.timeout(120_000);
    const { site, change, expected, mergeSlice } = await withRanges(t);
    t.is(await mergeSlice(), 'more');
    await change(50);
    const killed = await copyOf(t, site);
    await using release = await released();
    const { JournaledStore } = await import(`${release.root}/src/io/store/journaled-store.ts`);
    const location = { kind: 'local', path: killed.path };
    const store = new JournaledStore(
      { location, limits: { ...defaultLimits, replyMs: 50_000 }, adopt: null, isReadOnly: false },
      t.log,
    );
    await store.open(USER);
    await holds(t, store, expected()).finally(() => store.close());
    t.is(await formatOf(killed), '1');
    await holds(t, await opened(t, killed), expected());
  },
);

test('S38: an aborted batch that had to wait for merges leaves the log intact', async (t) => {
  const manual = await manualStore(t, SMALL_RANGES);
  const rows = manyRows(400, 1000);
  await manual.write(step(1, rows));
  const batch = batchOf(step(2, manyRows(300, 900)), step(0, [A], { partition: 1 }));
  const next = async () => {
    const page = batch.next();
    return page?.rows ? { ...page, isLast: false } : null;
  };
  t.like(await manual.store.write(batch.parts, next, 30_000), { leftOut: [0, 1] });
  while ((await manual.mergeSlice()) !== 'done');
  await holds(t, manual, rows);
});

test('S38: after an aborted batch, no merge is due and the next one reads only its key range', async (t) => {
  const { site, store, database, write, mergeSlice } = await manualStore(t, SMALL_RANGES, FOREVER_MS);
  const rows = manyRows(200, 1000);
  await write(step(1, rows));
  const batch = batchOf(step(2, [A]), step(0, [A], { partition: 1 }));
  const pages = [{ rows: batch.next()?.rows as Uint8Array, isLast: false }];
  await store.write(batch.parts, async () => pages.pop() ?? null, FOREVER_MS);
  const query = database.query.bind(database);
  let chunksRead = 0;
  database.query = async (text, ...values) => {
    const result = await query(text, ...values);
    if (text.includes('rows FROM keyval_log')) chunksRead += result.length;
    return result;
  };
  t.is(await store.mergeLog(FOREVER_MS), 'later');
  await mergeSlice();
  t.deepEqual([chunksRead, (await keysInTables(site)).length], [32, 32]);
});

test('S38: a merge deletes a corrupt row that does not belong to the log', async (t) => {
  const store = await manualStore(t, SMALL_RANGES);
  const rows = manyRows(100, 1000);
  await store.write(step(1, rows));
  await store.site.sql("INSERT INTO keyval_log VALUES (999, 0, 1, x'00')");
  await store.mergeSlice();
  t.deepEqual(await store.site.sql('SELECT id FROM keyval_log WHERE id = 999'), []);
  await holds(t, store, rows);
});

test('S38: large rows and store-merge=immediate drain a log without any background merge', async (t) => {
  for (const [valueBytes, deferMs] of [
    [3000, 30_000],
    [1000, 0],
  ] as const) {
    const manual = await manualStore(t, SMALL_RANGES);
    const [rows, later] = [manyRows(100, 1000), manyRows(20, valueBytes)];
    await manual.write(step(1, rows));
    for (let from = 2; from < 10; from += 1) {
      const batch = batchOf(step(from, later, { keys: 100 }));
      await manual.store.write(batch.parts, async () => batch.next(), deferMs);
    }
    t.is(await loggedBytes(manual.site), 0);
    await holds(t, manual, [...later, ...rows.slice(20)]);
  }
});

test('S38: merged rows leave the log in several slices, and each slice leaves the latest rows', async (t) => {
  const { site, write, read, mergeSlice } = await manualStore(t);
  for (let from = 1; from <= 4; from += 1) await write(step(from, manyRows(200, 1000 + from)));
  const sizes = new Set<number>();
  while ((await mergeSlice()) !== 'done') {
    sizes.add(await loggedBytes(site));
    await holds(t, { read }, manyRows(200, 1004));
  }
  t.true(sizes.size > 2);
});

test('S38: keys that no range can separate fill only about one range of the log', async (t) => {
  const { site, write } = await manualStore(t, SMALL_RANGES);
  for (let from = 1; from <= 10; from += 1) {
    const rows = manyRows(10, 1).map(([key]): Row => [`${from}${key}`.padStart(1000, '.'), '', from + 1]);
    await write(step(from, rows, { keys: 10 * from }));
    t.true((await loggedBytes(site)) < 1.5 * 2 ** 15);
  }
  t.like(await readOffline(site), { damage: null });
});

test('S38: the latest row of a hot key survives if its rows alone exceed a key range', async (t) => {
  const store = await manualStore(t, { logBytes: 16 * 2000 });
  const rowAt = (from: number): Row => ['hot', `${from}`.padEnd(1000), from + 1];
  for (let from = 1; from <= 10; from += 1) await store.write(step(from, [A, rowAt(from)]));
  await holds(t, store, [A, rowAt(10)]);
  while ((await store.mergeSlice()) !== 'done');
  await holds(t, store, [A, rowAt(10)]);
});

test('S24: a chunk that is damaged between two key ranges is reported and not merged', async (t) => {
  const store = await manualStore(t, SMALL_RANGES);
  await store.write(step(1, manyRows(50, 1000)));
  t.is(await store.mergeSlice(), 'more');
  await store.site.sql("UPDATE keyval_log SET rows = CAST(substr(rows, 1, 1029) || '!' AS blob) WHERE id = 50");
  await fails(t, store.mergeSlice(), 'transient', /keyval_log.*partition 0/);
  t.regex(`${(await copyIn(store)).damage}`, /keyval_log/);
});

test('S38: a comparison during a merge is not overwritten by the rest of that merge', async (t) => {
  const store = await manualStore(t);
  await store.write(step(1, manyRows(300, 1000)));
  t.is(await store.mergeSlice(), 'more');
  await store.write(step(2, [A], { isWhole: true }));
  await store.write(step(3, [B], { keys: 2 }));
  while ((await store.mergeSlice()) !== 'done');
  await holds(t, store, [A, B]);
});

test('S38: a full disk fails appends and merges with advice, and the log is merged once there is space', async (t) => {
  const store = await manualStore(t);
  const rows = manyRows(300, 1000);
  await store.write(step(1, rows));
  t.is(await store.mergeSlice(), 'more');
  for (const call of [store.mergeSlice, () => store.write(step(2, manyRows(400, 900)))]) {
    await store.database.query('PRAGMA max_page_count = 1');
    await fails(t, call(), 'transient', /free some space/);
    await holds(t, store, rows);
  }
  while ((await store.mergeSlice()) !== 'done');
  await holds(t, store, rows);
});

test('S38: one partition may fill the log, and a batch then waits for only one key range', async (t) => {
  const store = await manualStore(t, { logBytes: 32 * 1030 });
  const rows = manyRows(40, 1000);
  const sizes = [];
  for (const [at, row] of rows.entries()) {
    await store.write(step(1 + at, [row], { keys: at + 1 }));
    sizes.push(await loggedBytes(store.site));
  }
  t.deepEqual([Math.max(...sizes), Math.min(...sizes.slice(31))], [32 * 1030, 31 * 1030]);
  await holds(t, store, rows);
});

test('S38: the size limit of the entire log grows in proportion to a delay above 30 s', async (t) => {
  const row = manyRows(1, 1000);
  for (const [deferMs, expectedRows] of [
    [1000, 16],
    [30_000, 16],
    [60_000, 32],
  ] as const) {
    const { site, write } = await manualStore(t, { logBytes: 16 * 1030 }, deferMs);
    for (let partition = 1; partition <= 40; partition += 1)
      for (const part of [step(0, [], { partition }), step(1, row, { partition })]) await write(part);
    t.is(await loggedBytes(site), expectedRows * 1030);
  }
});

test('S38: lowering the delay merges the changes that were logged under the longer one', async (t) => {
  const { site, store } = await withLog(t);
  await store.write({ ...batchOf(step(3, [], { keys: 2 })), deferMs: FOREVER_MS / 2 });
  await until(async () => `${await keysInTables(site)}` === 'b,c');
  await holds(t, store, [B, C]);
});

/** Returns a store that merges by size, in which each partition has `keys` rows of 130 bytes and no log. */
async function bySize(t: ExecutionContext, partitions: number, keys: number, limits: Partial<StoreLimits> = {}) {
  const manual = await manualStore(t, { burstRows: 5000, ...limits }, MERGE_BY_SIZE);
  await manual.database.query('PRAGMA synchronous = OFF');
  const random = new Prng(5);
  const models = Array.from({ length: partitions }, () => manyRows(keys, 100));
  await manual.store.drop(0, null);
  await manual.write(...models.map((rows, partition) => step(0, rows, { partition })));
  let from = 1;
  /** Overwrites `count` random keys of each partition. */
  const change = async (count: number) => {
    const parts = models.map((model, partition) => {
      const indexes = [...new Set(Array.from({ length: count }, () => random.below(keys)))];
      for (const at of indexes) model[at] = [model[at]?.[0] as string, `${from}`.padEnd(100), from + 1];
      return step(
        from,
        indexes.map((at) => model[at] as Row),
        { partition, keys },
      );
    });
    from += 1;
    await manual.write(...parts);
  };
  const abortBatch = () => {
    const batch = batchOf(step(from, [A]), step(0, [A], { partition: partitions }));
    const pages = [{ rows: batch.next()?.rows as Uint8Array, isLast: false }];
    return manual.store.write(batch.parts, async () => pages.pop() ?? null, MERGE_BY_SIZE);
  };
  const mergeDue = async () => {
    while ((await manual.store.mergeLog(MERGE_BY_SIZE)) === 'more');
  };
  const check = async () => {
    for (const [partition, model] of models.entries()) await holds(t, manual, model, partition);
  };
  return { ...manual, change, abortBatch, mergeDue, check };
}

test.serial(
  'S38: by size, the log stays about as large as the tables, and partitions and ranges are merged in turn',
  async (t) => {
    t.timeout(120_000);
    for (const [partitions, keys] of [
      [8, 400],
      [1, 3200],
    ] as const) {
      const { site, change, mergeDue, check } = await bySize(t, partitions, keys, { logBytes: 2 ** 21 });
      const shares = [];
      for (let batches = 0; batches < 80; batches += 1) {
        await change(keys / 20);
        await mergeDue();
        if (batches > 25) shares.push((await loggedBytes(site)) / (partitions * keys * 130));
      }
      t.true(Math.min(...shares) > 0.6 && Math.max(...shares) < 1.1, `${shares}`);
      await check();
    }
  },
);

test.serial('S38: by size, a light load is logged, and its small chunks are packed without a merge', async (t) => {
  t.timeout(120_000);
  const { site, store, change, mergeDue, check } = await bySize(t, 2, 1000);
  for (let batches = 0; batches < 300; batches += 1) {
    await change(1);
    await mergeDue();
  }
  t.deepEqual(await site.sql('SELECT max(operation) FROM keyval_keys'), ['1']);
  t.true(Number(await site.sql('SELECT count(*) FROM keyval_log')) < 2 * 128);
  t.is(await store.mergeLog(MERGE_BY_SIZE), 'idle');
  await check();
});

test.serial(
  'S38: by size, batches, aborted batches and failed commits between any slices leave the latest rows',
  async (t) => {
    t.timeout(120_000);
    const { store, database, change, abortBatch, check } = await bySize(t, 2, 1500, { logBytes: 2 ** 21 });
    const random = new Prng(6);
    const query = database.query.bind(database);
    for (let steps = 0; steps < 400; steps += 1) {
      await change(1 + random.below(random.below(8) === 0 ? 200 : 10));
      if (random.below(20) === 0) await abortBatch();
      if (random.below(20) === 0) {
        database.query = (text, ...values) =>
          text === 'COMMIT' ? Promise.reject(new Error('no space')) : query(text, ...values);
        await fails(t, store.mergeLog(MERGE_BY_SIZE), 'transient', /no space/);
        database.query = query;
      } else await store.mergeLog(MERGE_BY_SIZE);
      if (steps % 20 === 19) await check();
    }
  },
);

test('S38: by size, removing all keys empties the tables and the log', async (t) => {
  const { site, write, mergeDue } = await bySize(t, 1, 1000, { logBytes: 2 ** 21 });
  await write(
    step(
      1,
      manyRows(1000, 0).map(([key]): Row => [key, '', 0]),
      { keys: 0 },
    ),
  );
  await mergeDue();
  t.deepEqual([await keysInTables(site), await loggedBytes(site)], [[], 0]);
});

test('S38: by size, a short log does not make large rows pass through the log', async (t) => {
  const { site, write, change } = await bySize(t, 1, 10);
  await change(1);
  await write(step(2, manyRows(1, 100_000), { keys: 10 }));
  t.is(await loggedBytes(site), 0);
});

test('S38: by size, large rows among as many bytes of small rows force no merge', async (t) => {
  const { site, write } = await bySize(t, 1, 5000, { logBytes: 2 ** 21 });
  for (let from = 1; from <= 24; from += 1) {
    const rows = from % 2 === 1 ? manyRows(80, 100) : manyRows(1, 10_000);
    const changed = rows.map(([key, value]): Row => [key, value, from + 1]);
    await write(step(from, changed, { keys: 5000 }));
  }
  t.deepEqual(await site.sql('SELECT max(operation) FROM keyval_keys'), ['1']);
});

test('S38: by size, removing a few large values frees their pages, although the log is short', async (t) => {
  const { site, write, mergeDue } = await bySize(t, 1, 10);
  const removals = manyRows(9, 0).map(([key]): Row => [key, '', 0]);
  await write(step(1, manyRows(10, 400_000), { keys: 10 }));
  await write(step(2, removals, { keys: 1 }));
  await mergeDue();
  t.deepEqual(await site.sql('SELECT count(*) FROM keyval_pieces'), ['1']);
});

test('S38: by size, a failed commit that only reordered chunks does not make the log count as damaged', async (t) => {
  const { site, store, database, write, mergeSlice } = await bySize(t, 1, 1000, { logBytes: 2 ** 21 });
  for (const [index, row] of manyRows(12, 500).reverse().entries()) {
    await write(step(index + 1, [row], { keys: 1000 }));
    // The store measures its tables in a slice.
    if (index === 0) await store.mergeLog(MERGE_BY_SIZE);
  }
  const query = database.query.bind(database);
  database.query = (text, ...values) =>
    text === 'COMMIT' ? Promise.reject(new Error('no space')) : query(text, ...values);
  await fails(t, store.mergeLog(MERGE_BY_SIZE), 'transient', /no space/);
  database.query = query;
  while ((await mergeSlice()) === 'more');
  t.deepEqual(await site.sql('SELECT count(*) FROM keyval_keys WHERE length = 500'), ['12']);
});

test('S38: by size, the log outlasts restarts, and another setting drains it without a write', async (t) => {
  const { site, store } = await withLog(t, MERGE_BY_SIZE);
  const restart = async (previous: StorePort & { close(): Promise<void> }) => {
    await previous.close();
    t.deepEqual([await keysInTables(site), await readOffline(site)], [['a'], { rows: [B, C], damage: null }]);
    const next: typeof previous = await opened(t, site);
    next.setMergeDelay?.(MERGE_BY_SIZE);
    return next;
  };
  (await restart(await restart(store))).setMergeDelay?.(30_000);
  await until(async () => (await formatOf(site)) === '1');
  t.deepEqual(await keysInTables(site), ['b', 'c']);
});

test('S24: a torn, truncated, missing or foreign log is reported as damage and never merged', async (t) => {
  const site = sqliteSiteOf(t);
  const store = await opened(t, site, { limits: HEAVY });
  // Only overwrites are logged, so the number of rows does not reveal a loss.
  for (const from of [0, 1, 2]) await store.write(deferred(step(from, [['a', `value ${from}`, from + 1]])));
  const dropColumns = ['log_bytes', 'log_checksum'].map((name) => `ALTER TABLE keyval_partitions DROP COLUMN ${name}`);
  const harms = [
    ['UPDATE keyval_log SET rows = substr(rows, 1, 25) WHERE id = 2'],
    ["UPDATE keyval_log SET rows = CAST(substr(rows, 1, 29) || '9' AS blob) WHERE id = 2"],
    ['DELETE FROM keyval_log WHERE id = 2'],
    ['DELETE FROM keyval_log'],
    ['UPDATE keyval_log SET (checksum, rows) = (SELECT checksum, rows FROM keyval_log WHERE id = 1)'],
    ['DROP TABLE keyval_log', 'UPDATE keyval_store SET format = 1'],
    ['DROP TABLE keyval_log', ...dropColumns],
  ];
  for (const statements of harms) {
    const copy = await copyOf(t, site);
    for (const statement of statements) await copy.sql(statement);
    const restarted = await opened(t, copy);
    const { damage } = await copyIn(restarted);
    t.regex(`${damage}`, /keyval_log, which holds the latest writes/, statements[0]);
    await restarted.close();
    t.is((await readOffline(copy)).damage, damage);
  }
});

test('S24: a damaged log is reported for its partition, does not stop the merges of others, and is repaired by a comparison', async (t) => {
  const { site, store } = await withLog(t);
  for (const from of [0, 1]) await store.write(deferred(step(from, from === 0 ? [] : [B], { partition: 1 })));
  await site.sql('DELETE FROM keyval_log WHERE id = 1');
  await store.write(batchOf(step(3, [], { keys: 2 })));
  await fails(
    t,
    until(() => store.claim([]).then(() => false)),
    'transient',
    /keyval_log.*partition 0/,
  );
  t.deepEqual(
    (await store.claim([])).map(({ isDamaged }) => isDamaged),
    [true, undefined],
  );
  await until(async () => `${await keysInTables(site)}` === 'a,b');
  await store.write(deferred(step(4, [B, C], { isWhole: true })));
  await holds(t, store, [B, C]);
  t.false((await store.claim([])).some(({ isDamaged }) => isDamaged));
});

test('S38: when a merge finds one damaged log, the store reports all damaged logs', async (t) => {
  const { site, store } = await withLog(t);
  for (const from of [0, 1]) await store.write(deferred(step(from, from === 0 ? [] : [B], { partition: 1 })));
  await site.sql('DELETE FROM keyval_log');
  await store.write(batchOf(step(3, [], { keys: 2 })));
  await fails(
    t,
    until(() => store.claim([]).then(() => false)),
    'transient',
    /keyval_log/,
  );
  t.deepEqual(
    (await store.claim([])).map(({ isDamaged }) => isDamaged),
    [true, true],
  );
});

test('S38: a merge starts again if the commit of one of its slices fails', async (t) => {
  const store = await manualStore(t);
  const rows = manyRows(300, 1000);
  await store.write(step(1, rows));
  const { database } = store;
  const query = database.query.bind(database);
  database.query = (text, ...values) =>
    text === 'COMMIT' ? Promise.reject(new Error('no space')) : query(text, ...values);
  await fails(t, store.mergeSlice(), 'transient', /no space/);
  database.query = query;
  while ((await store.mergeSlice()) !== 'done');
  await holds(t, store, rows);
});

test('S8: a merge starts again if the database is restored between two of its slices', async (t) => {
  const store = await manualStore(t);
  const rows = manyRows(300, 1000);
  await store.write(step(1, rows));
  using saved = new DatabaseSync((await copyOf(t, store.site)).path);
  t.is(await store.mergeSlice(), 'more');
  await backup(saved, store.site.path);
  while ((await store.mergeSlice()) !== 'done');
  await holds(t, store, rows);
});

test("S38: a user's invalid view does not keep a store in format 3", async (t) => {
  const { site, store } = await withLog(t);
  await site.sql('CREATE VIEW stale AS SELECT * FROM dropped');
  await store.close();
  t.is(await formatOf(site), '1');
});

test('S19: deleting a partition saves its newer rows from the log, and leaves none of them behind', async (t) => {
  const { store } = await withLog(t);
  t.like(await store.drop(0, revision(1)), [{ partition: 0, rows: 1 }]);
  await store.write(deferred(step(0, [A])));
  await holds(t, store, [A]);
});

test('S38: after a crash in through mode, the journal overrides the log, and the log overrides the tables', async (t) => {
  const { site, store } = await withLog(t);
  await store.write({ ...deferred(step(3, [['b', '', 0], A], { keys: 2 })), mayJournal: true });
  const killed = await copyOf(t, site);
  copyFileSync(`${site.path}.journal`, `${killed.path}.journal`);
  t.deepEqual([await formatOf(killed), await readOffline(killed)], ['3', { rows: [A, C], damage: null }]);
  await (await opened(t, killed)).close();
  t.deepEqual([await formatOf(killed), await keysInTables(killed)], ['1', ['a', 'c']]);
});

test('S1: the store agrees with a Map while random batches use the journal, the log and the tables', async (t) => {
  t.timeout(120_000);
  const random = new Prng(2);
  const site = sqliteSiteOf(t);
  const store = await opened(t, site, {
    limits: { ...HEAVY, mergeMs: 20, sliceMs: 0, logBytes: 2 ** 21 },
  });
  const model = new Map<string, Row>();
  const expected = (): Row[] => [...model.values()].sort(([one], [other]) => (one < other ? -1 : 1));
  const keyOf = (index: number): string => `k${index}`.padStart(index % 10 === 0 ? 1100 : 0, '.');
  for (let from = 0; from < 400; from += 1) {
    const keys = [...new Set(Array.from({ length: random.below(300) }, () => keyOf(random.below(500))))];
    const removals = keys.slice(0, random.below(30)).map((key): Row => [key, '', 0]);
    const size = (): number => random.below(random.below(40) === 0 ? 30_000 : 300);
    const puts = keys.slice(random.below(30)).map((key): Row => [key, `${from}`.padEnd(size(), '.'), from + 1]);
    for (const [key] of removals) model.delete(key);
    for (const row of puts) model.set(row[0], row);
    const isWhole = random.below(50) === 0;
    const batch = batchOf(step(from, isWhole ? expected() : [...removals, ...puts], { keys: model.size, isWhole }));
    const deferMs = from % 100 < 30 ? MERGE_BY_SIZE : 100;
    await store.write({ ...batch, mayJournal: from % 200 >= 100, deferMs: from % 50 < 45 ? deferMs : 0 });
    if (from % 10 === 0) await holds(t, store, expected());
  }
  await store.close();
  t.is(await formatOf(site), '1');
  await holds(t, await opened(t, site), expected());
  t.is((await site.sql('SELECT 1 FROM keyval_pieces')).length, expected().filter((row) => row[1].length > 8192).length);
});

for (const mode of ['behind', 'through'])
  test.serial(`S38: killing a process that appends and merges in ${mode} mode loses no committed batch`, async (t) => {
    t.timeout(600_000);
    const [site, random] = [sqliteSiteOf(t), new Prng(3)];
    for (const deferMs of [150, 150, MERGE_BY_SIZE, MERGE_BY_SIZE, 150, MERGE_BY_SIZE, 150]) {
      const args = [`${import.meta.dirname}/support/endless-writer.ts`, site.url, mode, `${deferMs}`];
      // A pipe would fill up while another test blocks this thread.
      const progress = `${site.folder}/progress`;
      const output = openSync(progress, 'w');
      const child = spawn(process.execPath, args, { stdio: ['ignore', output, 'inherit'] });
      closeSync(output);
      const committed = (): number => Number(readFileSync(progress, 'utf8').split('\n').at(-2) ?? 0);
      t.teardown(() => void child.kill('SIGKILL'));
      const closed = once(child, 'close');
      await until(() => committed() > 0, { timeoutMs: 120_000 });
      await delay(200 + random.below(500));
      child.kill('SIGKILL');
      t.deepEqual(await closed, [null, 'SIGKILL']);
      const reader = await openStoreReader(site.url);
      const stored = reader.copies[0]?.mark?.operation ?? 0;
      t.true(stored >= committed());
      await holds(t, reader, rowsAfter(stored)).finally(() => reader.close());
    }
  });
