/** Starts and stops nodes with the programs that people use for it. `systemd.ts` covers systemd. */
import { execFile, spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { quoteForShell } from '../../src/cli/shared/shell.ts';
import { attempt } from '../../src/io/process/proc-files.ts';
import { listProcesses } from '../../src/io/process/process-table.ts';
import { reservePort } from '../reserve-port.ts';
import { type Service, type Stop, type StopResult, stopUnderLoad } from './rounds.ts';

export const LAUNCHERS = ['npm-bash', 'npm-dash', 'shell', 'process-1', 'pm2'] as const;
type Launcher = (typeof LAUNCHERS)[number];

interface Trial {
  readonly entry: string;
  readonly stops: number;
  readonly nodes: number;
  /** pm2's kill timeout in milliseconds, or null for its default. */
  readonly killTimeout?: number | null;
  /** Ends the trial before its next round. */
  readonly signal?: AbortSignal;
}

/** A typical wrapper script, which forwards signals and waits for its child. */
const WRAPPER = `"$@" & trap 'kill $!' INT TERM; wait; wait`;
const run = promisify(execFile);

/** Runs the stops under one launcher, in a temporary directory. For pm2, it installs pm2 there. */
export async function tryLauncher(launcher: Launcher, trial: Trial): Promise<StopResult> {
  await using cleanUp = new AsyncDisposableStack();
  const folder = mkdtempSync(join(tmpdir(), 'keyval-launchers-'));
  cleanUp.defer(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));
  const pm2 = launcher === 'pm2' ? await startPm2(folder, cleanUp) : null;
  const port = await reservePort();
  const addresses = Array.from({ length: trial.nodes }, (_, index) => `127.0.0.1:${port + index}`);
  const services = addresses.map((address, index): Service => {
    const name = `node-${index}`;
    const home = join(folder, name);
    mkdirSync(home);
    const args = ['--peers', addresses.join(), '--listen', address, '--data', 'state', '--store', 'sqlite:keys.sqlite'];
    let starts = 0;
    const start = async (): Promise<Stop> => {
      trial.signal?.throwIfAborted();
      starts += 1;
      if (pm2 === null) return startGroup(launcher, [process.execPath, trial.entry, ...args], home, starts, cleanUp);
      const log = join(home, `${starts}.log`);
      const options = ['--name', name, '--cwd', home, '--output', log, '--interpreter', process.execPath];
      if (trial.killTimeout) options.push('--kill-timeout', `${trial.killTimeout}`);
      await pm2('start', trial.entry, ...options, '--', ...args);
      return () => pm2('delete', name).then(() => readFileSync(log, 'utf8'));
    };
    return { address, start };
  });
  return await stopUnderLoad(services, trial.stops);
}

/**
 * Starts a process group. The rounds alternate between SIGINT and SIGTERM, and every fourth signals only the launcher.
 */
function startGroup(
  launcher: Launcher,
  node: string[],
  cwd: string,
  round: number,
  cleanUp: AsyncDisposableStack,
): Stop {
  const [program = '', ...args] = prepareCommand(launcher, node, cwd);
  const child = spawn(program, args, { cwd, detached: true, stdio: ['ignore', 'pipe', 'inherit'] });
  const pid = child.pid as number;
  const log = text(child.stdout);
  cleanUp.defer(() => {
    if (!child.stdout.readableEnded) attempt(() => process.kill(-pid, 'SIGKILL'));
  });
  return () => {
    const first = launcher === 'process-1' ? listProcesses().find(({ parent }) => parent === pid) : undefined;
    process.kill(first?.pid ?? (round % 4 === 0 ? pid : -pid), round % 2 === 0 ? 'SIGTERM' : 'SIGINT');
    return log;
  };
}

function prepareCommand(launcher: Launcher, node: string[], cwd: string): string[] {
  if (launcher === 'shell') return ['sh', '-c', WRAPPER, 'sh', ...node];
  if (launcher === 'process-1') return ['unshare', '--map-root-user', '--pid', '--fork', '--mount-proc', ...node];
  const start = node.map(quoteForShell).join(' ');
  writeFileSync(join(cwd, 'package.json'), JSON.stringify({ scripts: { start } }));
  return ['npm', 'start', '--silent', '--no-update-notifier', '--script-shell', launcher.replace('npm-', '')];
}

/** Installs pm2, starts a daemon of its own, and returns a function that runs a pm2 command. */
async function startPm2(cwd: string, cleanUp: AsyncDisposableStack): Promise<(...args: string[]) => Promise<unknown>> {
  writeFileSync(join(cwd, 'package.json'), '{}');
  await run('npm', ['install', '--no-audit', '--no-fund', '--ignore-scripts', 'pm2@7.0.4'], { cwd });
  // The last two variables keep pm2 from contacting its maker's server.
  const env = {
    ...process.env,
    PM2_HOME: join(cwd, 'pm2'),
    PM2_DISCRETE_MODE: 'true',
    PM2_DISABLE_VERSION_CHECK: 'true',
  };
  const pm2 = (...args: string[]): Promise<unknown> =>
    run(process.execPath, ['node_modules/pm2/bin/pm2', ...args], { cwd, env });
  cleanUp.defer(async () => void (await pm2('kill')));
  await pm2('ping');
  return pm2;
}
