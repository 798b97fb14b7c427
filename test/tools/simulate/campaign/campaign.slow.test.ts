import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { statementLines } from '../../../../tools/simulate/campaign/coverage.ts';
import { newTally, readTally, saveTally, sourceHash } from '../../../../tools/simulate/campaign/tally.ts';

const SEED = 100_000_004;

function setUp(t: ExecutionContext) {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-campaign-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'campaign.json');
  const command = ['tools/simulate/run.ts', 'campaign', '--file', file, '--jobs', '1'];
  return { file, run: (...args: string[]) => spawnSync(process.execPath, [...command, ...args], { encoding: 'utf8' }) };
}

test.serial('a campaign resumes with its interrupted seed, and reports dimensions and unreached lines', (t) => {
  const { file, run } = setUp(t);
  saveTally(file, { ...newTally(sourceHash(), SEED + 1, [SEED]), seeds: 4 });
  const { status, stdout } = run('--seeds', '6', '--all-lines');
  t.is(status, 0, stdout);
  t.regex(stdout, /^ {2}layout: \S+ \([12]\)/m);
  t.regex(stdout, /^ {2}src\/node\/peers\/multicast-search\.ts \(\d+\): \d+-\d+/m);
  t.regex(stdout, /^entries applied +[1-9]\d* +2$/m);
  t.regex(stdout, /^keys evicted by a quota +\d+ +[012]$/m);
  t.regex(stdout, /^6 seeds passed and 0 failed/m);
  const tally = readTally(file);
  t.deepEqual([tally?.nextSeed, tally?.pending], [SEED + 2, []]);
  const path = 'src/cluster/bootstrap-map.ts';
  const lines = readFileSync(path, 'utf8').split('\n');
  const numbers = statementLines()[path] ?? [];
  const unreached = tally?.unreached[path]?.map((index) => lines[Number(numbers[index]) - 1]).join('\n') ?? '';
  t.regex(unreached, /every node of --peers is a witness/);
  t.notRegex(unreached, /settingsFrom\(bootstrap\)/);
});

test.serial('a campaign fails for a saved failure, and repeats that seed first after the code has changed', (t) => {
  const { file, run } = setUp(t);
  const failed = { ...newTally(sourceHash(), SEED + 9), seeds: 9, failures: { [SEED]: 'R5: a reason' } };
  saveTally(file, failed);
  const { status, stdout } = run('--minutes', '0');
  t.is(status, 1);
  t.true(stdout.includes(`R5: a reason\n  npm run simulate -- --replay ${SEED}`));
  saveTally(file, { ...failed, source: 'other code' });
  t.regex(run('--seeds', '1').stdout, /^1 seed passed and 0 failed/m);
  t.is(readTally(file)?.nextSeed, SEED + 9);
});

test.serial('a campaign exits with 3 if no seed has run on the current code', (t) => {
  const { file, run } = setUp(t);
  saveTally(file, { ...newTally('other code', SEED + 9), seeds: 9, failures: { [SEED]: 'R5: a reason' } });
  const { status, stdout } = run('--minutes', '0');
  t.is(status, 3);
  t.regex(stdout, /^No seed has run/m);
});

test.serial('a campaign does not overwrite a file with other contents', (t) => {
  const { file, run } = setUp(t);
  writeFileSync(file, 'notes');
  const { status, stderr } = run('--seed', `${SEED}`);
  t.is(status, 2);
  t.regex(stderr, /KV_USAGE: .* does not contain the results of a campaign/);
  t.is(readFileSync(file, 'utf8'), 'notes');
});
