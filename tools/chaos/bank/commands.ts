/** Takes the backups of the bank scenario with the `keyval` command. */

import { createReadStream } from 'node:fs';
import { WireRowReader } from '../../../src/base/wire-rows.ts';
import { readBackup } from '../../../src/durable/backup-reader.ts';
import { runKeyval } from '../../cluster/checkout.ts';
import { balancerOfRun } from '../client.ts';
import type { Access } from '../deployment.ts';
import type { Keys } from './audit.ts';

const BALANCER_ATTEMPTS = 10;

/** Runs `keyval backup` and returns the keys in the file. Rejects if the command fails or the file is invalid. */
export async function takeBackup(file: string, endpoints: readonly string[], { backupArgs }: Access): Promise<Keys> {
  const balancer = balancerOfRun();
  const route = balancer === undefined ? [endpoints.join(',')] : [balancer, '--direct-routing', 'off'];
  for (let attempt = 1; ; attempt++) {
    try {
      await runKeyval(['backup', file, '--endpoints', ...route, ...backupArgs]);
      return await readKeys(file);
    } catch (error) {
      // The balancer has no health checks, and the command exits if its first connection goes to a node that is down.
      if (balancer === undefined || attempt === BALANCER_ATTEMPTS || !`${error}`.includes('KV_UNREACHABLE'))
        throw error;
    }
  }
}

async function readKeys(file: string): Promise<Keys> {
  const keys = new Map<string, string>();
  await readBackup(file, createReadStream(file), {
    partition: () => undefined,
    rows: ({ bytes }) => {
      const text = (start: number, end: number): string => Buffer.from(bytes.subarray(start, end)).toString();
      for (const row = new WireRowReader(bytes); row.next(); ) {
        keys.set(text(row.keyStart, row.keyEnd), text(row.keyEnd, row.valueEnd));
      }
    },
  });
  return keys;
}
