/** If standard output is not read, the process continues and later logs how many lines it dropped. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { openSync } from 'node:fs';
import type { Readable, Writable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { needs } from '../../helpers/needs.ts';

const source = fileURLToPath(new URL('../../../src/io/process/log.ts', import.meta.url));

/** More lines than the buffers of the kernel and the logger can hold together. */
const LINES = 15_000;

/** Returns a program that logs `lines` lines, reports this on standard error, and runs until its input ends. */
const program = (lines: number): string => `
  import { createLog } from ${JSON.stringify(source)};
  const log = createLog('info');
  for (let line = 0; line < ${lines}; line += 1) log.write('info', 'line', { line, text: 'x'.repeat(200) });
  process.stderr.write('written');
  process.stdin.resume().on('end', () => {
    log.write('info', 'last', {});
    process.exit(0);
  });
`;
const argsFor = (lines: number): string[] => ['--input-type=module', '--eval', program(lines)];

type Line = Readonly<Record<string, unknown>>;

function parsed(output: string): Line[] {
  return output
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line) as Line);
}

const dropped = 'log lines dropped: standard output did not take them';

/** The reader of the pipe does not start until it receives a line on descriptor 3. */
for (const [kind, reader] of [
  ['a socket', []],
  ['a pipe', ['sh', '-c', '"$@" | (read -r go <&3; cat)', 'sh']],
] as const) {
  test(`a process whose stdout is ${kind} that nobody reads drops log lines instead of blocking`, async (t) => {
    const [file, ...args] = [...reader, process.execPath, ...argsFor(LINES)] as [string, ...string[]];
    const child = spawn(file, args, { stdio: ['pipe', 'pipe', 'pipe', reader.length > 0 ? 'pipe' : 'ignore'] });
    const { stdin, stdout, stderr } = child;
    t.is(`${(await once(stderr as Readable, 'data'))[0]}`, 'written');
    (child.stdio[3] as Writable | null)?.end('\n');
    const chunks: Buffer[] = [];
    for await (const chunk of stdout as Readable) {
      chunks.push(chunk as Buffer);
      if (Buffer.concat(chunks.slice(-2)).includes(dropped)) stdin?.end();
    }
    const lines = parsed(Buffer.concat(chunks).toString());
    const notice = lines.find(({ msg }) => msg === dropped);
    const kept = lines.filter(({ msg }) => msg === 'line').map(({ line }) => line);
    t.is(kept.length + Number(notice?.lines), LINES);
    t.deepEqual(kept, [...kept.keys()], 'the first ones, whole and in order');
    t.is(lines.at(-1)?.msg, 'last');
  });
}

test('a slow reader receives all lines that a process logged before it exited', async (t) => {
  const child = spawn(process.execPath, argsFor(3000), { stdio: ['ignore', 'pipe', 'pipe'] });
  await once(child.stderr, 'data');
  const lines = parsed(await text(child.stdout));
  t.deepEqual([lines.length, lines.at(-1)?.msg], [3001, 'last']);
});

needs('linux')('a process does not crash if its log is on a full disk', async (t) => {
  const child = spawn(process.execPath, argsFor(LINES), { stdio: ['ignore', openSync('/dev/full', 'w'), 'pipe'] });
  const [code] = await once(child, 'exit');
  t.is(code, 0);
});

test('the logger writes audit lines at the level error, reports a backlog, and counts those that it drops', async (t) => {
  const audited = program(LINES)
    .replace("createLog('info')", "createLog('error'); const before = log.isBackedUp()")
    .replace("'line'", "'audit'")
    .replace("'written'", '[before, log.isBackedUp()].join()');
  const child = spawn(process.execPath, ['--input-type=module', '--eval', audited]);
  t.is(`${(await once(child.stderr, 'data'))[0]}`, 'false,true');
  let output = '';
  for await (const chunk of child.stdout) {
    output += chunk;
    if (output.includes('lines-dropped')) child.stdin.end();
  }
  const lines = parsed(output).filter(({ msg }) => msg === 'audit');
  t.like(lines.pop(), { action: 'lines-dropped', target: 'output', lines: LINES - lines.length });
});
