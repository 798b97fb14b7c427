/**
 * The packed library under Jest and ts-jest, in the NestJS project in nest/. This test installs the packages of that
 * project's lock file from the registry into a temporary directory, and adds the NestJS files of the guide.
 */
import { execFile } from 'node:child_process';
import { cpSync, globSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { buildIfChanged } from '../../../tools/build/build.ts';
import { Certificates } from '../../../tools/certificates.ts';
import { commandEnvironment, root } from '../../helpers/installed-package.ts';
import { codeBlocks } from '../../helpers/manual.ts';
import { readyNode } from '../../helpers/node.ts';

const TIMEOUT_MS = 600_000;

const run = promisify(execFile);
const app = mkdtempSync(join(tmpdir(), 'keyval-'));

test.before('install NestJS, Jest and the tarball', async (t) => {
  t.timeout(TIMEOUT_MS);
  // The registry may be behind a proxy.
  const env = { ...commandEnvironment(app), no_proxy: process.env.no_proxy ?? process.env.NO_PROXY };
  cpSync(join(import.meta.dirname, 'nest'), app, { recursive: true });
  for (const { code } of codeBlocks('docs/guide/testing.md').filter(({ language }) => language === 'typescript')) {
    const fileName = code.slice('// '.length, code.indexOf('\n'));
    writeFileSync(join(app, 'src', fileName), code);
  }
  t.is((await buildIfChanged(root)).exitCode, 0);
  await run('npm', ['pack', '--ignore-scripts', '--pack-destination', app], { cwd: root, env });
  const args = ['install', '--ignore-scripts', '--no-audit', ...globSync(join(app, '*.tgz'))];
  await run('npm', args, { cwd: app, env, timeout: TIMEOUT_MS });
});

test.after.always(() => rmSync(app, { recursive: true, force: true }));

// NestJS consists of ES modules, which Jest loads only with the flag. The tests in sandbox.spec.ts do not use NestJS.
for (const { subject, flag, files, numPassedTests } of [
  { subject: 'the tests of a NestJS project', flag: '--experimental-vm-modules', files: [], numPassedTests: 10 },
  { subject: 'the tests that use keyval without NestJS', flag: '', files: ['sandbox'], numPassedTests: 6 },
])
  test.serial(`${subject} pass under Jest with ${flag || 'no flag'}, and Jest exits`, async (t) => {
    t.timeout(TIMEOUT_MS);
    using certificates = new Certificates();
    const node = await readyNode(t);
    const env = {
      ...commandEnvironment(app),
      NODE_OPTIONS: flag,
      TMPDIR: app, // Jest's cache is removed with the project.
      NODE_ADDRESS: node.address,
      TLS_ADDRESS: (await readyNode(t, certificates.options)).address,
      CA_FILE: certificates.options.tlsCa,
    };
    // Jest would kill a worker process that has open handles. Without workers, they prevent it from exiting.
    const args = ['--runInBand', '--json', '--testTimeout=100000', ...files];
    const { stdout } = await run('jest', args, { cwd: app, env, timeout: TIMEOUT_MS / 2 });
    t.like(JSON.parse(stdout), { success: true, numPassedTests });
    if (files.length > 0) return;
    await using kv = await node.client();
    t.is(await kv.get('{report}.text'), 'from Jest');
  });

// The jsdom environment sets `browser`, and projects that use Mock Service Worker replace it with an empty condition.
for (const condition of ['browser', ''])
  test.serial(`Jest loads keyval in an environment with the custom export condition '${condition}'`, async (t) => {
    t.timeout(TIMEOUT_MS);
    const options = JSON.stringify({ customExportConditions: [condition] });
    const args = ['--runInBand', '--json', `--testEnvironmentOptions=${options}`, '-t', 'values and errors', 'sandbox'];
    const env = { ...commandEnvironment(app), TMPDIR: app };
    const { stdout } = await run('jest', args, { cwd: app, env, timeout: TIMEOUT_MS / 2 });
    t.like(JSON.parse(stdout), { success: true, numPassedTests: 1 });
  });
