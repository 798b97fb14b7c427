/** Uses the built `keyval/testing` from vitest and node:test, with their fake timers and without closing anything. */
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { root } from '../../helpers/installed-package.ts';

const PROGRAM = `
import assert from 'node:assert/strict';
import { stat } from 'node:fs/promises';
import { testCluster } from 'keyval/testing';

for (const isFaked of [false, true]) test('fake timers: ' + isFaked, { timeout: 100_000 }, async () => {
  if (isFaked) fakeTimers();
  const cluster = await testCluster({ now: new Date('2030-01-01'), callbackWaitMs: 100_000 });
  const kv = await cluster.client();
  const items = [];
  kv.distribute('work', ['a'], (item) => items.push(item));
  kv.schedule('job', { cron: '30 2 * * *', timeZone: 'Europe/Berlin' }, () => stat('.').then(() => kv.incr('runs')));
  await kv.cached('k', { ttlMs: 600_000 }, () => 'old');
  await cluster.advance(7 * 86_400_000);
  assert.equal(await kv.cached('k', { ttlMs: 600_000 }, () => 'new'), 'new');
  assert.equal(await kv.get('runs'), '7');
  assert.deepEqual(items, ['a']);

  await cluster.startOutage();
  await assert.rejects(kv.get('runs'), { code: 'KV_UNREACHABLE' });
  await assert.rejects(cluster.client(), { code: 'KV_UNREACHABLE' });
  await cluster.advance(60_000);
  await cluster.endOutage();
  assert.equal(await kv.get('runs'), '7');
  assert.deepEqual(items, ['a', 'a']);
  await cluster.startOutage(); // The program must also exit during an outage.

  const stuck = await (await testCluster({ now: cluster.now, callbackWaitMs: 1 })).client();
  await new Promise((started) => stuck.lock('k', () => new Promise(() => started())));
  await stuck.close();
});`;

const RUNNERS = {
  vitest: {
    header: 'const fakeTimers = () => vi.useFakeTimers();',
    args: [join(root, 'node_modules/vitest/vitest.mjs'), 'run', '--reporter=tap-flat'],
  },
  'node:test': {
    header: "import { mock, test } from 'node:test'; const fakeTimers = () => mock.timers.enable();",
    args: ['--test-reporter=tap', 'app.test.mjs'],
  },
};

for (const [name, { header, args }] of Object.entries(RUNNERS))
  test.serial(`a ${name} program passes with and without fake timers, and exits`, async (t) => {
    const cwd = mkdtempSync(join(tmpdir(), 'keyval-runner-'));
    t.teardown(() => rmSync(cwd, { recursive: true }));
    mkdirSync(join(cwd, 'node_modules'));
    symlinkSync(root, join(cwd, 'node_modules/keyval'));
    const config = 'export default { test: { globals: true, server: { deps: { external: [/[.]dist/] } } } };';
    writeFileSync(join(cwd, 'vitest.config.mjs'), config);
    writeFileSync(join(cwd, 'app.test.mjs'), header + PROGRAM);
    const { stdout } = await promisify(execFile)(process.execPath, args, { cwd, timeout: 110_000 });
    t.is(stdout.match(/^ok /gm)?.length, 2, stdout);
  });
