/** The arguments that `fenced` rejects before it uses the database, and the manual's copies of its statements. */
import test from 'ava';
import type { Pool } from 'pg';
import { CREATE_TABLE, formatRecordStatement } from '../../src/adapters/fence-rows.ts';
import { fenced } from '../../src/adapters/postgres.ts';
import { readText } from '../helpers/manual.ts';
import { FileNode } from '../helpers/node.ts';

const node = new FileNode();
const unused = { totalCount: 0, query() {} } as unknown as Pool;
const valid = { key: 'a', fullKey: 'a', token: 1n };
const work = (): void => undefined;

test('fenced rejects every lock mode that several holders can share', async (t) => {
  const kv = await node.client();
  const shared = { code: 'KV_USAGE', message: /cannot fence each other/ };
  for (const mode of ['null', 'concurrent-read', 'concurrent-write', 'read'] as const) {
    await t.throwsAsync(
      kv.lock('a', { mode }, (lock) => fenced(unused, lock, work)),
      shared,
    );
  }
  await t.throwsAsync(
    kv.locks.request('a', { mode: 'shared' }, (lock) => lock && fenced(unused, lock, work)),
    shared,
  );
  await using group = await kv.lock(['b', 'c']);
  await group.locks[1]?.convert('read');
  await t.throwsAsync(fenced(unused, group, work), shared);
});

test('fenced rejects fences without a full name, and other invalid arguments', async (t) => {
  const cases: [RegExp, ...unknown[]][] = [
    [/fullKey/, unused, { key: 'a', token: 1n }, work],
    [/fullKey/, unused, { ...valid, locks: [valid, { key: 'b', token: 1n }] }, work],
    [/twice/, unused, { ...valid, locks: [valid, valid] }, work],
    [/tryLock/, unused, null, work],
    [/must be a lock/, unused, undefined, work],
    [/bigint/, unused, { ...valid, token: '1' }, work],
    [/slots/, unused, { ...valid, slots: [] }, work],
    [/slots/, unused, { ...valid, slots: [{ index: "0}'", token: 1n }] }, work],
    [/bigint/, unused, { ...valid, slots: [{ index: 0, token: "1}'" }] }, work],
    [/work must be a function/, unused, valid, Promise.resolve()],
    [/idleTimeoutMs/, unused, valid, work, { idleTimeoutMs: 0 }],
    [/idleTimeoutMs/, unused, valid, work, { idleTimeoutMs: '1' }],
    [/Pool or Client/, 'postgres://db', valid, work],
    [/Pool or Client/, undefined, valid, work],
    [/Pool or Client/, valid, unused, work],
    [/only its token/, unused, 1n, work],
  ];
  for (const [message, ...args] of cases)
    await t.throwsAsync(Reflect.apply(fenced, undefined, args), { code: 'KV_USAGE', message });
});

test('the fencing reference has the statements that fenced runs', (t) => {
  const page = readText('docs/reference/fencing.md');
  t.true(page.includes(CREATE_TABLE));
  t.true(page.includes(formatRecordStatement([]).replaceAll("'{}'", '%s')));
});
