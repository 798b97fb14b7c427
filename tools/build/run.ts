/** Runs a script from node_modules with the same Node.js executable that runs the build. */
import { spawn } from 'node:child_process';
import { join } from 'node:path';

export type ErrorOutput = 'shown' | 'hidden';

/** Runs the script `file`, a path relative to node_modules/, and returns its exit code. */
export function run(root: string, file: string, args: readonly string[], errorOutput: ErrorOutput): Promise<number> {
  const stdio = errorOutput === 'shown' ? 'inherit' : 'ignore';
  // GOGC makes the compiler, a Go program, collect garbage less often. That saves about a third of its CPU time.
  const env = { ...process.env, GOGC: '800' };
  const child = spawn(process.execPath, [join(root, 'node_modules', file), ...args], { cwd: root, env, stdio });
  return new Promise((resolve, reject) => {
    child.once('error', reject);
    child.once('exit', (code) => resolve(code ?? 1));
  });
}
