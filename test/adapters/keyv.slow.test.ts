/** Runs `@keyv/test-suite` against the Keyv adapter. The suite needs vitest, so it runs in a child process. */
import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { root } from '../helpers/installed-package.ts';
import { readyNode } from '../helpers/node.ts';

test('the Keyv adapter passes @keyv/test-suite', async (t) => {
  const { address } = await readyNode(t);
  const folder = mkdtempSync(join(tmpdir(), 'keyval-vitest-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const config = join(folder, 'vitest.config.mjs');
  const settings = {
    include: ['test/adapters/support/keyv-suite.ts'],
    testTimeout: 30_000,
    hookTimeout: 30_000,
    // Node.js loads the sources itself, which is faster than letting vitest transform them.
    server: { deps: { external: [join(root, 'src')] } },
  };
  writeFileSync(config, `export default ${JSON.stringify({ root, cacheDir: folder, test: settings })};`);
  const report = join(folder, 'report.json');
  const args = [
    join(root, 'node_modules/vitest/vitest.mjs'),
    'run',
    '--config',
    config,
    '--reporter=json',
    '--outputFile',
    report,
  ];
  const { stdout, stderr, code } = await promisify(execFile)(process.execPath, args, {
    env: { ...process.env, KEYVAL_ENDPOINTS: address },
  }).catch((error) => error);
  t.is(code, undefined, stdout + stderr);
  const { numTotalTests, numPassedTests } = JSON.parse(readFileSync(report, 'utf8'));
  t.deepEqual({ numTotalTests, numPassedTests }, { numTotalTests: 42, numPassedTests: 42 });
});
