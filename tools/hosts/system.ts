/** Runs the Linux programs that simulated hosts are made with. */
import { execFileSync, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { usage } from '../options.ts';
import { PATH_WITH_SBIN, REQUIREMENTS } from '../test/requirements.ts';

/**
 * Returns the command prefix that runs a program in its own network, which it may configure without being root. The
 * kernel kills all processes that the program has started when it exits.
 * @throws KeyvalError KV_USAGE if this machine cannot simulate a network
 */
export function isolation(): [string, ...string[]] {
  for (const name of ['linux', 'cc', 'ip', 'tun'] as const) {
    const { isMet, debianPackage } = REQUIREMENTS[name];
    if (isMet()) continue;
    throw usage(
      debianPackage === undefined
        ? 'a simulated network needs Linux, user namespaces and access to /dev/net/tun'
        : `a simulated network needs ${name}; install it with apt-get install ${debianPackage}`,
    );
  }
  // Root avoids a user namespace, in which it could not switch to another account to run PostgreSQL.
  const isPrivileged = spawnSync('unshare', ['--net', 'true']).status === 0;
  const user = isPrivileged ? [] : ['--map-current-user', '--keep-caps'];
  return ['unshare', ...user, '--net', '--pid', '--mount-proc', '--kill-child'];
}

/** Compiles one of the C programs into `folder`, and returns its path. */
export function compile(name: 'disk' | 'wire', folder: string): string {
  const program = join(folder, name);
  execFileSync('cc', ['-O1', '-o', program, join(import.meta.dirname, `${name}.c`)]);
  return program;
}

/** Runs `ip` commands, in this network namespace or in the one that the command prefix `wrapper` enters. */
export function configureNetwork(commands: readonly string[], wrapper: readonly string[] = []): void {
  const [program, ...args] = [...wrapper, 'ip', '-batch', '-'];
  execFileSync(program, args, { input: `${commands.join('\n')}\n`, env: { PATH: PATH_WITH_SBIN } });
}
