/** A throwaway copy of this machine's system with its own network and processes. Nothing done in it reaches the machine. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';

const env = { PATH: '/usr/sbin:/usr/bin:/sbin:/bin', HOME: '/root', LC_ALL: 'C.UTF-8' };

export interface Sandbox {
  /** Runs a script as root and returns what it prints; rejects if one of its commands fails. */
  sh(script: string): Promise<string>;
  /** Terminates all processes in the sandbox. */
  close(): Promise<void>;
}

/** Opens a sandbox, which needs root. The directory `packages` is mounted at /packages. */
export async function openSandbox(packages: string): Promise<Sandbox> {
  const root = mkdtempSync(join(tmpdir(), 'keyval-sandbox-'));
  const namespaces = ['--mount', '--net', '--pid'];
  const args = [...namespaces, '--kill-child', 'sh', join(import.meta.dirname, 'sandbox.sh'), root, packages];
  const holder = spawn('unshare', args, { env, stdio: ['pipe', 'pipe', 'inherit'] });
  const ended = once(holder, 'close').then(() => rmdirSync(root));
  const pid = await Promise.race([once(holder.stdout, 'data').then(([line]) => `${line}`.trim()), ended]);
  if (pid === undefined) throw new Error('the sandbox could not be made: see the error above');
  return {
    async sh(script) {
      const enter = ['--target', pid, ...namespaces, '--root', '--wd', 'sh', '-ec', script];
      return (await promisify(execFile)('nsenter', enter, { env })).stdout.trim();
    },
    close() {
      holder.stdin.end();
      return ended;
    },
  };
}
