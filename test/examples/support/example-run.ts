/** Runs an example from the manual as a process. Only the node addresses and the directory /usr/local/bin are replaced. */
import { type ChildProcess, spawn } from 'node:child_process';
import { mkdtempSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { defaultPort } from '../../../tools/start/options.ts';
import { commandEnvironment } from '../../helpers/installed-package.ts';
import { codeBlocks } from '../../helpers/manual.ts';
import type { PrintedExample } from './lock-examples.ts';

const NPM_START_ADDRESS = new RegExp(`127\\.0\\.0\\.[123](?::${defaultPort})?(?![:\\d])`, 'g');

export class ExampleRun {
  /** Standard output and standard error. */
  output = '';
  hasEnded = false;
  /** Resolves with the exit code, or with the signal that ended the process. */
  readonly ended: Promise<number | string | null>;
  readonly #child: ChildProcess;

  /** `installation` is a folder in which the package is installed, and `address` is that of the node. */
  constructor(example: PrintedExample, installation: string, address: string) {
    const cwd = mkdtempSync(join(installation, 'app-'));
    let code = example.code.replaceAll(NPM_START_ADDRESS, address);
    const env = commandEnvironment(installation);
    // The lists of commands rely on this variable. Every other example must name the nodes itself.
    if (code.includes('\n')) delete env.KEYVAL_ENDPOINTS;
    else env.KEYVAL_ENDPOINTS = address;
    if (env.KEYVAL_ENDPOINTS === undefined && !code.includes(address)) {
      throw new Error(`the example does not use the addresses of npm start:\n${code}`);
    }
    if (example.language === 'crontab') code = installCronJob(example.page, code, installation, cwd);
    const [program, file] = ['js', 'ts'].includes(example.language)
      ? [process.execPath, `example.${example.language}`]
      : ['sh', 'example.sh'];
    writeFileSync(join(cwd, file), code);
    this.#child = spawn(program, [file], { cwd, env, detached: true, stdio: ['ignore', 'pipe', 'pipe'] });
    for (const stream of [this.#child.stdout, this.#child.stderr]) {
      stream?.on('data', (chunk) => {
        this.output += chunk;
      });
    }
    this.ended = new Promise((resolve) => {
      this.#child.on('close', (exitCode, signal) => {
        this.hasEnded = true;
        resolve(exitCode ?? signal);
      });
    });
  }

  /** Signals the example's process group, unless it has ended. */
  kill(signal: NodeJS.Signals): void {
    if (this.hasEnded) return;
    try {
      process.kill(-(this.#child.pid as number), signal);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
    }
  }
}

/** Installs keyval, node and the page's job script in `bin`, and returns a script that does what cron does with `crontab`. */
function installCronJob(page: string, crontab: string, installation: string, bin: string): string {
  const job = codeBlocks(page).find(({ code }) => code.startsWith('#!'));
  if (job === undefined) throw new Error(`${page} has no script for its cron job`);
  writeFileSync(join(bin, 'report'), job.code, { mode: 0o755 });
  symlinkSync(process.execPath, join(bin, 'node'));
  symlinkSync(join(installation, 'node_modules', '.bin', 'keyval'), join(bin, 'keyval'));
  return crontab
    .replaceAll('/usr/local/bin', bin)
    .replaceAll(/^(?=\w+=)/gm, 'export ')
    .replaceAll(/^(?:[\d*]+ +){5}/gm, '');
}
