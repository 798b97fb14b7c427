/** Runs one program of a test run as a child process. */
import { spawn } from 'node:child_process';
import { addAbortListener, once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { constants } from 'node:os';
import { createInterface } from 'node:readline';
import { root } from '../cluster/checkout.ts';

export interface ScriptOptions {
  /** Stops the script. The abort reason is the name of the signal to send. */
  readonly signal: AbortSignal;
  /** Receives each line of the standard output. */
  readonly onLine: (line: string) => void;
  /** The program to run instead of Node.js. */
  readonly program?: string | undefined;
  readonly env?: NodeJS.ProcessEnv;
  /** Lowers the priority by this nice value. */
  readonly nice?: number;
}

/** Returns a signal for `runScript` that aborts when this process is asked to stop. */
export function interruptionSignal(): AbortSignal {
  const interruption = new AbortController();
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(name, () => interruption.abort(name));
  return interruption.signal;
}

/** Runs a Node.js script in the checkout and returns its exit code, which is 128 + n after signal n. */
export async function runScript(command: readonly string[], options: ScriptOptions): Promise<number> {
  const { signal, onLine, env, nice = 0, program = process.execPath } = options;
  if (signal.aborted) return exitCodeAfter(signal.reason);
  // On Linux, `os.setPriority` would miss the threads that the child has already started.
  const [file, ...args] = nice > 0 ? ['nice', '-n', `${nice}`, program] : [program];
  const child = spawn(file, [...args, ...command], {
    cwd: root,
    env: { ...process.env, ...env },
    stdio: ['ignore', 'pipe', 'inherit'],
    detached: nice > 0,
  });
  if (nice > 0) lowerSessionPriority(child.pid as number, nice);
  createInterface({ input: child.stdout }).on('line', onLine);
  // Closes the output pipe 5 s after the child exits, because a process that a test left running may hold it open.
  child.once('exit', () => setTimeout(() => child.stdout.destroy(), 5000).unref());
  using _forwarding = addAbortListener(signal, () => child.kill(signal.reason));
  const [code, endedBy] = await once(child, 'close');
  return code ?? exitCodeAfter(endedBy);
}

function exitCodeAfter(signal: NodeJS.Signals): number {
  return 128 + constants.signals[signal];
}

/**
 * Lowers the priority of a detached child's session. Linux can divide the CPU among sessions before it looks at nice
 * values, and each node process has its own session.
 */
function lowerSessionPriority(pid: number, nice: number): void {
  try {
    writeFileSync(`/proc/${pid}/autogroup`, `${nice}`);
  } catch {
    // Without that feature, the nice value is enough.
  }
}
