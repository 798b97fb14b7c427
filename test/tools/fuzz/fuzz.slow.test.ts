/** Tests the worker threads of `npm run fuzz` and its finding files. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { KeyvalError } from '../../../src/errors.ts';
import { type Finding, readFinding, writeFinding } from '../../../tools/fuzz/engine/finding.ts';
import { SharedMemory } from '../../../tools/fuzz/engine/shared-memory.ts';
import { findingText, findUntested, reportText } from '../../../tools/fuzz/report.ts';
import { type FuzzOptions, runFuzz } from '../../../tools/fuzz/supervisor.ts';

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

test("the fuzzer's watchdog thread can read the most recent inputs of the worker thread", (t) => {
  const worker = new SharedMemory();
  const watcher = new SharedMemory(worker.buffer);
  worker.target(3);
  worker.input(Uint8Array.of(1));
  worker.life();
  worker.input(Uint8Array.of(2, 3));
  worker.input(new Uint8Array(0));
  t.deepEqual([watcher.started, watcher.targetIndex], [3, 3]);
  t.deepEqual(watcher.inputs(10), [Uint8Array.of(2, 3), new Uint8Array(0)]);
  t.deepEqual(watcher.inputs(1), [new Uint8Array(0)]);
});

test('a target is untested if it is missing, ran no mutated input or covered no code', (t) => {
  const good = { target: 'good', tried: 9, ranMs: 1, corpus: 9, covered: 1, blocks: 2 };
  const targets = [good, { ...good, target: 'idle', ranMs: 0 }, { ...good, target: 'blind', covered: 0 }];
  t.deepEqual(findUntested({ targets }, ['good', 'idle', 'blind', 'missing']), ['idle', 'blind', 'missing']);
});

test('the fuzzer fails if its time ends before a mutation, or if a finding has no inputs to replay', (t) => {
  t.timeout(120_000);
  const fuzz = (...args: string[]) =>
    spawnSync(process.execPath, ['tools/fuzz/fuzz.ts', ...args], { encoding: 'utf8' });
  const short = fuzz('--target', 'decoder', '--seconds', '0.001', '--corpus', join(folder, 'short'));
  t.is(short.status, 1);
  t.regex(short.stderr, /No mutated input reached the code of decoder/);
  const leak: Finding = { target: 'decoder', kind: 'memory', message: 'leak', stack: '', seed: 1, inputs: [] };
  const replay = fuzz('--reproduce', writeFinding(folder, leak));
  t.is(replay.status, 2);
  t.regex(replay.stderr, /has no inputs to replay/);
});

test("a short fuzzer run covers most of a codec's code and finds no failure", async (t) => {
  const corpus = join(folder, 'corpus');
  const optionsFor = (seconds: number): FuzzOptions => ({
    seconds,
    target: ['codecs'],
    seed: 5,
    corpus,
    workers: 1,
    distil: null,
  });
  const silent = { figures: (): void => undefined, finding: (): void => undefined };
  let report = await runFuzz(optionsFor(1), silent);
  if (report.tried <= 100) report = await runFuzz(optionsFor(20), silent); // The machine is busy.
  t.deepEqual(report.findings, []);
  t.true(report.tried > 100);
  const codec = report.files.find(({ path }) => path === 'src/protocol/hello-codec.ts');
  t.true(codec !== undefined && codec.covered > codec.blocks / 2, JSON.stringify(codec));
  t.regex(reportText(report), /codecs .*\n[\s\S]*0 findings/);
});
