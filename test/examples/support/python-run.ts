/** Runs examples/redis-lock.py, or a Python program that imports it under the name that the guide gives it. */
import { type ChildProcess, execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { pythonWith } from '../../../tools/test/requirements.ts';
import { until } from '../../../tools/until.ts';
import { readText } from '../../helpers/manual.ts';
import { folderFor } from '../../helpers/notes.ts';

const MODULE = 'keyval_redis.py';
const python = pythonWith('redis') as string;

interface PythonEnd {
  /** The exit code, or the signal that ended the process. */
  readonly code: unknown;
  readonly stdout: string;
  readonly stderr: string;
}

export class PythonRun {
  readonly child: ChildProcess;
  readonly ended: Promise<PythonEnd>;
  #stdout = '';

  /** Starts `program`, or else the example itself, with `urls` in REDIS_URL. The end of the test kills it. */
  constructor(t: ExecutionContext, urls: string, program?: string) {
    const cwd = folderFor(t);
    writeFileSync(join(cwd, MODULE), readText('examples/redis-lock.py'));
    const { promise, resolve } = Promise.withResolvers<PythonEnd>();
    const args = ['-u', ...(program === undefined ? [MODULE] : ['-c', program])];
    const options = { cwd, env: { ...process.env, REDIS_URL: urls }, maxBuffer: Number.POSITIVE_INFINITY };
    this.child = execFile(python, args, options, (error, stdout, stderr) =>
      resolve({ code: error?.code ?? error?.signal ?? 0, stdout, stderr }),
    );
    this.child.stdout?.on('data', (chunk: string) => {
      this.#stdout += chunk;
    });
    this.ended = promise;
    t.teardown(() => void this.child.kill('SIGKILL'));
  }

  /** Waits until the output matches `pattern`. @throws Error with the error output if the program ends without it */
  async untilPrinted(pattern: RegExp): Promise<void> {
    const isPrinted = (): boolean => pattern.test(this.#stdout);
    await until(() => isPrinted() || this.child.exitCode !== null, { goal: `Python prints ${pattern}` });
    if (isPrinted()) return;
    const { stderr } = await this.ended;
    if (!isPrinted()) throw new Error(`Python ended without printing ${pattern}:\n${stderr}`);
  }

  /** Ends the program's input, and waits until it exits. */
  finish(): Promise<PythonEnd> {
    this.child.stdin?.end();
    return this.ended;
  }
}
