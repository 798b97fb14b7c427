/** Detects secret files that every user of the machine can read. */

import { realpathSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { attempt, textOf } from '../process/proc-files.ts';
import { unescapePath } from './file-mounts.ts';

const OTHERS_READ = 0o004;
const OTHERS_SEARCH = 0o001;

/**
 * Returns true if the modes of a regular file and of all its parent directories let every user read it. Returns false
 * for a container's secret mount, on Windows, and if the file cannot be examined.
 */
export function isExposedFile(path: string): boolean {
  if (process.platform === 'win32') return false;
  const isExposed = attempt(() => {
    const real = realpathSync(path);
    const stats = statSync(real);
    if (!stats.isFile() || (stats.mode & OTHERS_READ) === 0) return false;
    return isSearchable(dirname(real)) && !isSecretMount(real, textOf('/proc/self/mountinfo'));
  });
  return isExposed === true;
}

function isSearchable(directory: string): boolean {
  const parent = dirname(directory);
  return (statSync(directory).mode & OTHERS_SEARCH) !== 0 && (parent === directory || isSearchable(parent));
}

/**
 * @internal Returns true if `path` is in /run/secrets, or on a read-only mount of another device than the root's.
 * Container runtimes provide secrets in these ways, readable by all, and the modes on the host are not visible. A
 * read-only mount of the root's device does not count, because systemd's `ProtectSystem` turns /etc into one.
 */
export function isSecretMount(path: string, mountInfo: string): boolean {
  if (path.startsWith('/run/secrets/')) return true;
  const mounts = mountInfo
    .split('\n')
    .filter(Boolean)
    .map((line) => {
      const [, , device, , point = '', options = ''] = line.split(' ');
      return { device, point: unescapePath(point), isReadOnly: options.split(',').includes('ro') };
    })
    .filter(({ point }) => point === '/' || `${path}/`.startsWith(`${point}/`))
    .sort((one, other) => one.point.length - other.point.length);
  const [root, own] = [mounts.findLast(({ point }) => point === '/'), mounts.at(-1)];
  return own?.isReadOnly === true && own.device !== root?.device;
}
