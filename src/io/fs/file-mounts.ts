/**
 * Detects files that are bind-mounted on their own, as by `docker run -v FILE:FILE` or a Kubernetes `subPath`. Such a
 * mount stays attached to one inode. When the file is replaced by a rename outside the container, the node keeps
 * reading the old one.
 */

import { realpathSync } from 'node:fs';
import type { Log } from '../../base/ports.ts';
import { attempt, textOf } from '../process/proc-files.ts';

const MOUNT_POINT_FIELD = 4;

/**
 * Logs a warning for each of the files that is a mount point. Skips undefined paths, and does nothing without Linux's
 * /proc.
 */
export function warnOfFileMounts(paths: readonly (string | undefined)[], log: Log): void {
  const given = new Set(paths.filter((path) => path !== undefined));
  if (given.size === 0) return;
  const mounts = textOf('/proc/self/mountinfo').split('\n');
  const mountPoints = new Set(
    mounts.filter(Boolean).map((line) => unescapePath(line.split(' ')[MOUNT_POINT_FIELD] ?? '')),
  );
  for (const path of given) {
    // If the file is not accessible, the code that reads it reports why.
    if (!mountPoints.has(attempt(() => realpathSync(path)) ?? path)) continue;
    log.write('warn', 'file is mounted on its own: the node will not see it being replaced', {
      path,
      fix: 'mount the directory that contains the file, or restart the container after every change',
    });
  }
}

/** Decodes a path from /proc/self/mountinfo, where spaces, tabs, newlines and backslashes are octal escapes. */
export function unescapePath(field: string): string {
  return field.replaceAll(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)));
}
