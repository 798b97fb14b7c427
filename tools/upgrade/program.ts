/**
 * A compatibility test program that exercises each function and class in the released README and checks the results. It
 * runs with the client library of either version, against the nodes given as arguments. Do not adapt it to API changes,
 * because it represents code that users have already written.
 */
import assert from 'node:assert/strict';
import { subscribe } from 'node:diagnostics_channel';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  Client,
  codes,
  connect,
  ExitCode,
  KeyvalError,
  LOCK_LOST_CHANNEL,
  Lock,
  LockGroup,
  RunningNode,
  startNode,
  version,
} from '../../src/index.ts';
import { faultKinds, judgeHistory, simulate } from '../../src/testing/index.ts';

const endpoints = process.argv.slice(2);
const own = `${process.pid}:`;

async function failsWith(code: string, attempt: Promise<unknown>): Promise<KeyvalError> {
  const error = await attempt.then(
    () => assert.fail(`expected ${code}`),
    (reason) => reason,
  );
  assert(error instanceof KeyvalError);
  assert.equal(error.code, code);
  return error;
}

async function keys(kv: Client): Promise<void> {
  const revision = await kv.put(`${own}greeting`, 'hello');
  assert.equal(await kv.get(`${own}greeting`), 'hello');
  const entry = await kv.getEntry(`${own}greeting`);
  assert.deepEqual([entry?.value, entry?.revision, entry?.ttlMs], ['hello', revision, null]);
  assert.equal(await kv.get(`${own}greeting`, { reads: 'strict' }), 'hello');
  const stale = await kv.getEntry(`${own}greeting`, { reads: 'stale' });
  assert(stale === null || typeof stale.staleMs === 'number');
  await kv.put(`${own}code`, '1234', { ttlMs: 60_000 });
  assert(((await kv.getEntry(`${own}code`))?.ttlMs ?? 0) > 0);
  const swap = await kv.cas(`${own}greeting`, revision, 'hello again');
  assert(swap.ok && swap.revision > revision);
  assert.equal((await kv.cas(`${own}greeting`, revision, 'late')).ok, false);
  const conflict = await failsWith('KV_CONFLICT', kv.put(`${own}greeting`, 'late', { ifAbsent: true }));
  assert.equal(conflict.revision, swap.revision);
  assert.equal(await kv.incr(`${own}visits`, 5), 5n);
  assert.equal(await kv.delete(`${own}visits`), true);
  assert.equal(await kv.delete(`${own}visits`), false);
  await failsWith('KV_USAGE', kv.put('a', 'b', { fenc: 1 } as never));
  await failsWith('KV_BAD_KEY', kv.get(''));
}

async function manyAtOnce(kv: Client): Promise<void> {
  const results = await kv.batch([{ put: `${own}a`, value: '1' }, { get: `${own}a` }, { incr: `${own}n`, by: 2 }]);
  assert.equal(results.length, 3);
  const scanned: string[] = [];
  for await (const { key, value } of kv.scan({ prefix: `${own}a` })) scanned.push(`${key}=${value}`);
  assert.deepEqual(scanned, [`${own}a=1`]);
  const { rows, failed, failures } = await kv.load(`{"key":"${own}seat","value":"ada"}\n{"key":"","value":"?"}\n`);
  assert.deepEqual([rows, failed, failures[0]?.line, failures[0]?.code], [1, 1, 2, 'KV_BAD_KEY']);
  let exported = '';
  for await (const { text } of kv.export({ prefix: `${own}seat` })) exported += Buffer.from(text).toString();
  assert.equal(exported, `{"key":"${own}seat","value":"ada"}\n`);
  assert.match(`${(await kv.digest(`${own}seat`))?.sha256}`, /^[0-9a-f]{64}$/);
  for await (const { verdict } of kv.check()) assert.notEqual(verdict, 'differs');
}

async function locks(kv: Client): Promise<void> {
  const lock = await kv.lock(`{${own}lock}`, { label: 'program', waitMs: 10_000 });
  assert(lock instanceof Lock && lock.held && lock.token > 0n && lock.value === null);
  lock.assertHeld();
  assert.equal(await kv.flow(() => kv.tryLock(`{${own}lock}`)), null);
  await failsWith(
    'KV_LOCK_BUSY',
    kv.flow(() => kv.lock(`{${own}lock}`, { waitMs: 20 })),
  );
  await kv.put(`{${own}lock}.total`, '12', { fence: lock });
  await failsWith('KV_FENCED', kv.put(`{${own}lock}.total`, '13', { fence: { key: lock.key, token: 1n } }));
  await lock.put('under the lock');
  await lock.convert('read');
  assert.equal(lock.mode, 'protected-read');
  await lock.convert('exclusive');
  await lock.release({ value: 'stored with its release' });
  assert.equal(await kv.get(`{${own}lock}`), 'stored with its release');
  const sum = await kv.withLock(`${own}account`, async (held) => {
    await kv.withLock(`${own}account`, async (again) => assert.equal(again.token, held.token));
    return 10;
  });
  assert.equal(sum, 10);
  await using both = await kv.lock([`${own}from`, `${own}to`]);
  assert(both instanceof LockGroup && both.locks.length === 2 && !both.signal.aborted);
  await using short = await kv.lock(`${own}short`, { leaseMs: 2000, renew: false });
  await short.extend(2000);
}

async function operators(kv: Client): Promise<void> {
  const causes: unknown[] = [];
  subscribe(LOCK_LOST_CHANNEL, (message) => causes.push((message as { cause: string }).cause));
  const stuck = await kv.lock(`${own}stuck`, { label: 'shown to operators' });
  const lost = new Promise((resolve) => stuck.on('lost', ({ cause }) => resolve(cause)));
  const admin = kv.admin();
  const { locks: listed } = await admin.locks({ prefix: `${own}st`, limit: 10 });
  assert.deepEqual([listed[0]?.key, listed[0]?.holders[0]?.label], [`${own}stuck`, 'shown to operators']);
  assert.equal((await admin.lock(`${own}stuck`)).lock?.holders[0]?.token, stuck.token);
  assert.equal((await admin.breakLock(`${own}stuck`, { token: stuck.token })).broken.length, 1);
  assert.equal(await lost, 'broken');
  assert.deepEqual(causes, ['broken']);
  await failsWith('KV_NOT_FOUND', admin.breakLock(`${own}stuck`));
  assert.equal((await admin.members()).members.length, endpoints.length);
  assert((await admin.partitions()).every(({ primary }) => primary !== undefined));
  assert((await admin.views()).every((view) => 'answer' in view && view.answer.cluster !== null));
  assert.deepEqual((await admin.waitedLocks()).locks, []);
  assert((await kv.status()).nodes.every(({ state }) => state === 'up'));
  assert.equal((await kv.ping()).length, endpoints.length);
  assert.equal((await kv.connections()).length, endpoints.length);
}

async function ownNode(): Promise<void> {
  await using node = await startNode({ port: 0, logLevel: 'silent' });
  assert(node instanceof RunningNode);
  await node.ready();
  await using kv = await node.client({ codec: 'json' as never });
  await kv.put('here', { and: 'now' } as never);
  assert.deepEqual(await kv.get('here'), { and: 'now' });
  assert.equal(typeof node.status(), 'object');
}

async function testing(): Promise<void> {
  const { ok, breach } = await simulate({
    seed: 1,
    nodes: 3,
    seconds: 5,
    run: async (cluster) => {
      const client = await cluster.client();
      await client.put('k', 'v');
      await cluster.sleep(1000);
    },
  });
  assert.deepEqual([ok, breach], [true, null]);
  assert(faultKinds.length > 0);
  const folder = mkdtempSync(join(tmpdir(), 'keyval-program-'));
  const history = join(folder, 'history.ndjson');
  writeFileSync(
    history,
    [
      '{"t":"meta","fmt":"kvh/1"}',
      '{"t":"call","id":1,"p":"a","ts":1,"f":"put","k":"x","a":{"v":"1"}}',
      '{"t":"ret","id":1,"ts":2,"r":"ok","o":{}}',
      '{"t":"call","id":2,"p":"a","ts":3,"f":"get","k":"x","a":{}}',
      '{"t":"ret","id":2,"ts":4,"r":"ok","o":{"v":null}}\n',
    ].join('\n'),
  );
  assert.equal(judgeHistory(history).verdict, 'violation');
  rmSync(folder, { recursive: true });
}

assert.match(version, /^\d+\.\d+\.\d+/);
assert.equal(codes.KV_LOCK_BUSY.exitCode, ExitCode.lock);
const kv = await connect(`keyval://${endpoints.join(',')}`, { timeoutMs: 20_000, connectTimeoutMs: 20_000 });
assert(kv instanceof Client);
await keys(kv);
await manyAtOnce(kv);
await locks(kv);
await operators(kv);
await kv.close();
await failsWith('KV_CLOSED', kv.get('a'));
await ownNode();
await testing();
console.log('done');
