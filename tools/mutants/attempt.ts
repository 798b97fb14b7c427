/** Runs simulation seeds against a scratch copy of the source, and reports whether they detect the injected bug. */
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import type { Scratch } from './scratch.ts';

/** The result of some seeds. The child process (seeds.ts) prints one as JSON before each seed, and after a failure. */
export interface Attempt {
  /** The rule or assertion that failed, or null if nothing failed. */
  readonly detectedBy: string | null;
  /** The last simulation seed that ran. */
  readonly seed: number;
}

export interface SeedRange {
  readonly first: number;
  readonly count: number;
  /** The simulated seconds per seed. */
  readonly seconds: number;
}

/** A seed that prints nothing for this long is assumed to be in an endless loop. */
const SILENT_MS_MAX = 180_000;

/**
 * Matches the errors of patched source code that cannot be loaded. Such a patch fails every seed, which must not count
 * as detecting the injected bug.
 */
const DOES_NOT_LOAD = /ERR_MODULE_NOT_FOUND|ERR_INVALID_TYPESCRIPT_SYNTAX|SyntaxError/;

export async function trySeeds(
  scratch: Scratch,
  simulation: string,
  { first, count, seconds }: SeedRange,
): Promise<Attempt> {
  const program = join(scratch.directory, 'tools/mutants/seeds.ts');
  const args = [program, simulation, first, count, seconds].map(String);
  const { output, errors, code, isStuck } = await run(scratch, ['--no-warnings', ...args]);
  const events = output
    .split('\n')
    .filter((line) => line.startsWith('{"seed"'))
    .map((line) => JSON.parse(line) as Attempt);
  const last = events.at(-1);
  if (last === undefined) throw new Error(`no seed was run: ${errors || output}`);
  if (last.detectedBy !== null) return last;
  if (isStuck) return { seed: last.seed, detectedBy: 'it does not terminate' };
  if (code === 0) return { seed: last.seed, detectedBy: null };
  if (DOES_NOT_LOAD.test(errors)) throw new Error(`the changed source does not load: ${errors}`);
  return { seed: last.seed, detectedBy: `the process exited: ${firstError(errors)}` };
}

function firstError(text: string): string {
  return text.split('\n').find((line) => line.includes('Error')) ?? 'no error message';
}

interface ProcessResult {
  readonly code: number | null;
  readonly output: string;
  readonly errors: string;
  /** True if the process was killed because it printed nothing for too long. */
  readonly isStuck: boolean;
}

/** Runs Node.js in the copy. If the copy's signal aborts, it kills the process and rejects with the signal's reason. */
function run({ directory, signal }: Scratch, args: readonly string[]): Promise<ProcessResult> {
  if (signal?.aborted) return Promise.reject(signal.reason);
  const child = spawn(process.execPath, args, { cwd: directory, stdio: ['ignore', 'pipe', 'pipe'] });
  const onAbort = (): void => void child.kill('SIGKILL');
  signal?.addEventListener('abort', onAbort);
  let output = '';
  let errors = '';
  let isStuck = false;
  const timer = setTimeout(() => {
    isStuck = true;
    child.kill('SIGKILL');
  }, SILENT_MS_MAX);
  child.stdout.on('data', (chunk: Buffer) => {
    output += chunk.toString();
    timer.refresh();
  });
  child.stderr.on('data', (chunk: Buffer) => {
    errors += chunk.toString();
  });
  return new Promise((resolve, reject) => {
    child.once('error', reject);
    child.once('close', (code) => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', onAbort);
      if (signal?.aborted) reject(signal.reason);
      else resolve({ code, output, errors, isStuck });
    });
  });
}
