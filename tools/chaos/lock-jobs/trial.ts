/**
 * Runs one trial of the lock-jobs scenario. A job with several kinds of child processes runs under `keyval lock` and is
 * interrupted while a second job waits for the lock.
 *
 * Overlaps are detected with flock(2), independently of how keyval tracks processes. The first job locks a file, and
 * all of its processes inherit the descriptor, so the file lock is released exactly when the last of them exits.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { Client } from '../../../src/index.ts';
import { until } from '../../until.ts';

export const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2'] as const;
/** How a job is interrupted: by a signal to `keyval lock`, by Ctrl-C, or by a forced release of its lock (`lost`). */
export type Disturbance = (typeof SIGNALS)[number] | 'SIGKILL' | 'Ctrl-C' | 'lost';

/**
 * The shell commands with which the test job starts each kind of child process. `worker.sh NAME SECONDS` simulates a
 * worker that needs SECONDS to clean up after it receives a signal.
 */
export const CHILDREN = {
  background: 'sh worker.sh background 0.3 &',
  pipeline: '(sh worker.sh pipeline 0.2 | cat | cat) &',
  orphan: '(sh worker.sh orphan 0.4 &)',
  'own session': 'setsid sh worker.sh session 0.3 &',
  'own group': 'timeout 60 sh worker.sh group 0.2 &',
  'orphan with an empty environment': '(env -i PATH="$PATH" sh worker.sh bare 0.4 &)',
  'orphan in its own session': '(setsid sh worker.sh daemon 0.5 &)',
  forking: '(while [ -e running ]; do (sleep 0.2 &); sleep 0.01; done) &',
  stubborn: "(trap '' INT TERM HUP QUIT USR1 USR2; while [ -e running ]; do sleep 0.1; done) &",
} as const;

export interface Plan {
  readonly disturbance: Disturbance;
  readonly inTerminal: boolean;
  /** True if the standard input of the `keyval lock` command is a pipe. */
  readonly isPiped: boolean;
  readonly children: readonly (keyof typeof CHILDREN)[];
  /**
   * How long to wait before interrupting the first job, once it is running and the second job is waiting for the lock.
   */
  readonly pauseMs: number;
}

export interface Outcome {
  /** True if a process of the first job was alive when the second job started. */
  readonly overlapped: boolean;
  /** The time from the interruption of the first job until all of its processes had exited. */
  readonly goneAfterMs: number;
  /** True if the job's foreground child process had time to finish its clean-up after the job was interrupted. */
  readonly cleanedUp: boolean;
  readonly exitCode: number;
}

export interface Setting {
  readonly client: Client;
  readonly endpoint: string;
  /** The path of the `keyval` program. */
  readonly program: string;
  /** Extra options for the `keyval lock` command that runs the first job, which is the job that gets interrupted. */
  readonly args: readonly string[];
}

/** The timeout of each step of a trial. Only a step that hangs reaches it. */
const STEP_SECONDS = 30;

const WORKER = `
trap 'trap "" INT TERM HUP QUIT USR1 USR2; sleep $2; touch cleaned-$1; exit 1' INT TERM HUP QUIT USR1 USR2
touch started-$1
while [ -e running ]; do sleep 0.05; done
`;

export async function runTrial(key: string, plan: Plan, setting: Setting): Promise<Outcome> {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-lock-job-'));
  const has = (name: string): boolean => existsSync(join(folder, name));
  const numberIn = (name: string): number => Number(readFileSync(join(folder, name), 'utf8'));
  const env = { PATH: process.env.PATH, HOME: process.env.HOME, KEYVAL_ENDPOINTS: setting.endpoint };
  const variables = { ...env, NODE: process.execPath, PROGRAM: setting.program, KEY: key };
  const step = (goal: string, isDone: () => boolean | Promise<boolean>): Promise<void> =>
    until(isDone, { goal, timeoutMs: 1000 * STEP_SECONDS });
  const exits: Promise<unknown>[] = [];
  const start = (file: string, ...args: string[]): ChildProcess => {
    const child = spawn(file, args, {
      cwd: folder,
      env: variables,
      detached: true,
      stdio: ['pipe', 'ignore', 'ignore'],
    });
    exits.push(once(child, 'exit'));
    return child;
  };
  try {
    writeScripts(folder, plan, setting.args);
    const first = plan.inTerminal
      ? start('script', '-qec', 'exec sh session.sh', '/dev/null')
      : start('sh', 'session.sh');
    await step('the first job starts', () => has('started-foreground'));
    const lock = [setting.program, 'lock', key, '--timeout', '30s', '--wait', `${2 * STEP_SECONDS}s`];
    const second = once(start(process.execPath, ...lock, '--', 'sh', 'second.sh'), 'exit');
    const admin = setting.client.admin();
    await step('the second job waits', async () => (await admin.lock(key)).lock?.waiterCount === 1);
    const gone = once(start('flock', '--shared', '--wait', `${STEP_SECONDS}`, 'alive', 'true'), 'exit');
    await delay(plan.pauseMs);

    const startMs = performance.now();
    if (plan.disturbance === 'lost') await admin.breakLock(key);
    else if (plan.disturbance === 'Ctrl-C') first.stdin?.write('\x03');
    else process.kill(numberIn('pid'), plan.disturbance);
    const goneAfterMs = (await gone)[0] === 0 ? performance.now() - startMs : Number.POSITIVE_INFINITY;
    await second;
    if (!has('second-ran')) throw new Error('the second job did not run');
    await step('keyval exits', () => has('code'));
    return {
      overlapped: has('overlap'),
      goneAfterMs,
      cleanedUp: has('cleaned-foreground'),
      exitCode: numberIn('code'),
    };
  } finally {
    rmSync(join(folder, 'running'), { force: true });
    await Promise.all(exits);
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  }
}

function writeScripts(folder: string, { children, isPiped }: Plan, args: readonly string[]): void {
  const scripts = {
    running: '',
    'worker.sh': WORKER,
    'job.sh': [
      'exec 3>alive; flock 3',
      ...children.map((name) => CHILDREN[name]),
      'sh worker.sh foreground 0.3 | cat',
      'wait',
    ].join('\n'),
    'second.sh': 'flock --shared --nonblock alive true || touch overlap; touch second-ran',
    'first.sh': `echo $$ >pid; exec "$NODE" "$PROGRAM" lock "$KEY" --timeout 30s ${args.join(' ')} -- sh job.sh`,
    // The terminal stays open after keyval exits. Closing it would kill leftover processes, and so hide a bug.
    'session.sh': [
      'trap : INT; ulimit -c 0',
      `${isPiped ? 'echo input | ' : ''}sh first.sh`,
      'echo $? >code.new; mv code.new code',
      'while [ -e running ]; do sleep 0.05; done',
    ].join('\n'),
  };
  for (const [name, text] of Object.entries(scripts)) writeFileSync(join(folder, name), `${text}\n`);
}
