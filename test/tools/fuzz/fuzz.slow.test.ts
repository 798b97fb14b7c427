/** Tests the command `npm run fuzz` and its finding files. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { KeyvalError } from '../../../src/errors.ts';
import { type Finding, findingText, readFinding, writeFinding } from '../../../tools/fuzz/finding.ts';

const folder = mkdtempSync(join(tmpdir(), 'keyval-fuzz-'));
test.after.always(() => rmSync(folder, { recursive: true }));

test('a failure found by the fuzzer can be saved to a file and read back, with the command to reproduce it', (t) => {
  const inputs = [Uint8Array.of(1, 2), new Uint8Array(0)];
  const finding: Finding = {
    target: 'decoder',
    kind: 'exception',
    message: 'Error: x',
    stack: 'Error: x',
    seed: 1,
    inputs,
  };
  const file = writeFinding(folder, finding);
  const read = readFinding(file);
  t.deepEqual({ ...read, inputs: read.inputs.map((input) => new Uint8Array(input)) }, finding);
  t.true(findingText(file, finding).includes(`npm run fuzz -- --reproduce ${file}`));
});

test('reading a saved fuzzer failure throws a KeyvalError if the file does not exist', (t) => {
  t.throws(() => readFinding(join(folder, 'missing')), { instanceOf: KeyvalError });
});

const fuzz = (...args: string[]) => spawnSync(process.execPath, ['tools/fuzz/fuzz.ts', ...args], { encoding: 'utf8' });

test('--reproduce replays the inputs of a finding, and fails if it has none', (t) => {
  t.timeout(120_000);
  const leak: Finding = { target: 'decoder', kind: 'memory', message: 'leak', stack: '', seed: 1, inputs: [] };
  const empty = fuzz('--reproduce', writeFinding(folder, leak));
  t.is(empty.status, 2);
  t.regex(empty.stderr, /has no inputs to replay/);
  const fixed = fuzz('--reproduce', writeFinding(folder, { ...leak, inputs: [Uint8Array.of(1)] }));
  t.is(fixed.status, 0);
  t.regex(fixed.stdout, /no longer occurs/);
});

test('even the shortest run fuzzes each selected target', (t) => {
  t.timeout(120_000);
  const { status, stdout } = fuzz(
    '--target',
    'decoder,codecs',
    '--seconds',
    '0.001',
    '--seed',
    '5',
    '--findings',
    folder,
  );
  t.is(status, 0);
  t.regex(stdout, /decoder +[1-9].*\ncodecs +[1-9].*\n\n.*seed 5\), 0 findings/);
});
