import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test from 'ava';

const PROGRAM = fileURLToPath(new URL('../../tools/simulate/gossip.ts', import.meta.url));

async function simulate(args: string): Promise<string> {
  return (await promisify(execFile)(process.execPath, [PROGRAM, ...args.split(' ')], { maxBuffer: 2 ** 26 })).stdout;
}

test('the gossip simulation reports propagation time and convergence for three members', async (t) => {
  const output = await simulate('--members 3 --minutes 1 --changes 3 --slow 33');
  t.regex(output, /a change reaches all members after 0\.\d+ .* s and [12] .* hops/);
  t.regex(output, /slow members suspected: [1-9]/);
  t.regex(output, /1 cut off for a minute: maps and member lists are equal/);
});

test('the gossip simulation prints the events of a seed with --replay', async (t) => {
  t.regex(await simulate('--replay 5'), /healings: all.*1 of 1 seeds passed/s);
});
