/**
 * Runs the tests of earlier releases against the current code, and exits with 1 unless they differ exactly as
 * accepted.ts says. Usage: `npx node tools/compatibility/run.ts [FILTER...]`. A filter is a part of a name such as
 * `e92ebe0/build/test/client/client.test.ts`.
 */
import { globSync, realpathSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { buildEntry } from '../cluster/checkout.ts';
import { precompile } from '../test/precompile.ts';
import { extract } from '../upgrade/versions.ts';
import { ACCEPTED } from './accepted.ts';
import { checkTypes, runTests } from './checks.ts';
import { type Difference, findOutdated, isAccepted } from './differences.ts';
import { nameOf, prepare, SUITES, type Suite } from './suites.ts';

const CONCURRENT_RUNS = 2;
const DETAIL_LENGTH_MAX = 4000;

const { positionals: filters } = parseArgs({ allowPositionals: true });
const total = { tests: 0, files: 0, leftOut: 0, accepted: 0, faults: 0 };
const unusedFilters = new Set(filters);

await buildEntry();
for (const suite of SUITES) await checkSuite(suite);
if (total.tests === 0) fail(`no test was selected; check the filters: ${filters.join(' ')}`);
for (const filter of unusedFilters) fail(`the filter '${filter}' selects no test`);
print(
  `${total.tests} tests in ${total.files} files, ${total.leftOut} files left out, ` +
    `${total.accepted} accepted differences, ${total.faults} faults`,
);

async function checkSuite(suite: Suite): Promise<void> {
  const name = nameOf(suite);
  const isWanted = (file: string): boolean =>
    filters.length === 0 || filters.some((filter) => `${name}/${file}`.includes(filter));
  await using release = await extract(suite.commit, realpathSync(tmpdir()), ['.']);
  const { root } = release;
  const wanted = globSync([...suite.patterns], { cwd: root })
    .filter(isWanted)
    .sort();
  const leftOut = wanted.length > 0 ? prepare(suite, root, wanted) : new Map<string, string>();
  for (const [file, reason] of leftOut) print(`left out: ${name}/${file} ${reason}`);
  total.leftOut += leftOut.size;
  const files = wanted.filter((file) => !leftOut.has(file));
  for (const filter of filters)
    if (files.some((file) => `${name}/${file}`.includes(filter))) unusedFilters.delete(filter);
  if (files.length === 0) {
    if (filters.length === 0) fail(`${name} has no tests; check its patterns in tools/compatibility/suites.ts`);
    return;
  }

  const accepted = ACCEPTED.filter((entry) => entry.suite === name);
  const found: Difference[] = [];
  const report = (differences: readonly Difference[]): void => {
    found.push(...differences);
    for (const difference of differences) {
      if (isAccepted(difference, accepted)) total.accepted += 1;
      else fail(describe(name, difference));
    }
  };
  if (suite.target === 'build') report(await checkTypes(root, files));
  process.env.NODE_COMPILE_CACHE = join(root, '.cache', 'compiled');
  await precompile(root, files);
  const queue = files.values();
  const runQueue = async (): Promise<void> => {
    for (const file of queue) {
      const { tests, differences } = await runTests(root, file);
      print(`ran: ${name}/${file} (${tests})`);
      total.tests += tests;
      total.files += 1;
      report(differences);
    }
  };
  await Promise.all(Array.from({ length: CONCURRENT_RUNS }, runQueue));
  for (const outdated of findOutdated(found, accepted)) if (isWanted(outdated.file)) fail(describe(name, outdated));
}

function describe(suite: string, { file, what, detail }: Difference): string {
  return `${suite}/${file} › ${what}\n  ${detail.trim().slice(0, DETAIL_LENGTH_MAX)}`;
}

function fail(text: string): void {
  print(`FAULT: ${text}`);
  total.faults += 1;
  process.exitCode = 1;
}

function print(text: string): void {
  process.stdout.write(`${text}\n`);
}
