/** Takes backups with the `keyval` command, and reads them. */

import { createReadStream } from 'node:fs';
import { WireRowReader } from '../../src/base/wire-rows.ts';
import { readBackup } from '../../src/durable/backup-reader.ts';
import { runKeyval } from '../cluster/checkout.ts';
import type { Keys } from './bank/audit.ts';
import { balancerOfRun } from './client.ts';
import type { Access } from './deployment.ts';

const BALANCER_ATTEMPTS = 10;

/** Runs `keyval backup` and returns the keys in the file. Rejects if the command fails or the file is invalid. */
export async function takeBackup(file: string, endpoints: readonly string[], { backupArgs }: Access): Promise<Keys> {
  const balancer = balancerOfRun();
  const route = balancer === undefined ? [endpoints.join(',')] : [balancer, '--direct-routing', 'off'];
  for (let attempt = 1; ; attempt++) {
    try {
      await runKeyval(['backup', file, '--endpoints', ...route, ...backupArgs]);
      const keys = new Map<string, string>();
      await forEachBackupRow(file, (key, value) => keys.set(key, value));
      return keys;
    } catch (error) {
      // The load balancer may pick a node that is down, which makes the command fail. Only that failure is retried.
      if (balancer === undefined || attempt === BALANCER_ATTEMPTS || !`${error}`.includes('KV_UNREACHABLE'))
        throw error;
    }
  }
}

/** Calls `visit` with the key and the value of each row in a backup file. Rejects if the file is invalid. */
export async function forEachBackupRow(file: string, visit: (key: string, value: string) => void): Promise<void> {
  await readBackup(file, createReadStream(file), {
    partition: () => undefined,
    rows: ({ bytes }) => {
      for (const row = new WireRowReader(bytes); row.next();)
        visit(Buffer.from(row.key).toString(), Buffer.from(row.value).toString());
    },
  });
}
