/** Rules for everything that readers copy from the manual and from examples/. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import test from 'ava';
import { commandEnvironment } from '../helpers/installed-package.ts';
import { codeBlocks, exampleFiles, manualPages, readText } from '../helpers/manual.ts';
import { folderFor } from '../helpers/notes.ts';
import { describes, LOCK_EXAMPLES, printedLockExamples, TAKES_LOCK } from './support/lock-examples.ts';

/** Returns the file that must state the Node.js version for the programs in `path`. The guide states it once. */
function versionNoticeFor(path: string): string {
  return path.startsWith('docs/guide/') ? 'docs/guide/client.md' : path;
}

test('every code block in the manual that acquires a lock has exactly one entry in LOCK_EXAMPLES, the list of examples that the tests run', (t) => {
  const examples = printedLockExamples();
  t.deepEqual(
    examples.filter((example) => LOCK_EXAMPLES.filter((row) => describes(row, example)).length !== 1),
    [],
  );
  t.is(examples.length, LOCK_EXAMPLES.length);
});

test('no file in examples/ acquires a lock except for three known files, which have their own tests', (t) => {
  t.deepEqual(
    exampleFiles().filter((file) => TAKES_LOCK.test(readText(file)) || readText(file).includes('KV.LOCK')),
    ['examples/redis-lock.py', 'examples/service-discovery.ts', 'examples/service/service.ts'],
  );
});

test('manual pages and example files state the Node.js version that their programs need', (t) => {
  const programs = [
    ...manualPages().flatMap((path) =>
      codeBlocks(path)
        .filter(({ language }) => language === 'js' || language === 'ts')
        .map(({ code }) => ({ path, code })),
    ),
    ...exampleFiles()
      .filter((path) => path.endsWith('.ts'))
      .map((path) => ({ path, code: readText(path) })),
  ];
  for (const { path, code } of programs) {
    if (/\busing \w+ =/.test(code) || TAKES_LOCK.test(code))
      t.true(readText(versionNoticeFor(path)).includes('Node.js 26'), path);
  }
});

test('every curl command in the manual uses -fsS, so that it cannot fail silently', (t) => {
  const code = manualPages()
    .flatMap(codeBlocks)
    .map(({ code }) => code);
  const calls = code.join('').match(/\bcurl .*/g) ?? [];
  t.true(calls.length > 0);
  t.deepEqual(
    calls.filter((call) => !call.startsWith('curl -fsS ')),
    [],
  );
});

test('every example that runs keyval through npx passes --offline', (t) => {
  const files = [...manualPages(), ...exampleFiles(), 'CONTRIBUTING.md', 'tools/start/texts.ts'];
  for (const file of files) {
    const calls = readText(file).match(/\b(?:npx|npm exec) (?:-\S* )*keyval/g) ?? [];
    t.deepEqual(
      calls.filter((call) => call !== 'npx --offline keyval'),
      [],
      file,
    );
  }
});

test('outside the repository, `npx keyval` contacts the npm registry unless --offline is passed', async (t) => {
  const requests: string[] = [];
  const registry = createServer((request, response) => {
    requests.push(request.url ?? '');
    response.writeHead(404).end('{}');
  });
  await once(registry.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => registry.close());
  const home = folderFor(t);
  const url = `http://127.0.0.1:${(registry.address() as AddressInfo).port}/`;
  const env = { ...commandEnvironment(home), HOME: home, npm_config_registry: url };
  const npx = (...options: string[]): Promise<Error | null> =>
    new Promise((resolve) => execFile('npx', [...options, 'keyval', 'status'], { cwd: home, env }, resolve));

  t.truthy(await npx('--offline'));
  t.deepEqual(requests, []);
  t.truthy(await npx('--no', '--'));
  t.true(requests.includes('/keyval'));
});
