/** Runs the `keyval` commands of the bank scenario, which create the users and take backups. */
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { WireRowReader } from '../../../src/base/wire-rows.ts';
import { readBackup } from '../../../src/durable/backup-reader.ts';
import { balancerOfRun, type Login } from '../client.ts';
import type { Keys } from './audit.ts';
import { ROOT } from './keys.ts';

const PROGRAM = fileURLToPath(new URL('../../../src/cli/keyval.ts', import.meta.url));
const COMMAND_TIMEOUT_MS = 120_000;
const BALANCER_ATTEMPTS = 10;

/** The credentials of each participant. */
export interface Access {
  readonly nodeArgs: readonly string[];
  readonly backupArgs: readonly string[];
  readonly operator?: Login;
  readonly customer?: Login;
}

export const OPEN_ACCESS: Access = { nodeArgs: [], backupArgs: [] };

async function keyval(...args: string[]): Promise<void> {
  await promisify(execFile)(process.execPath, [PROGRAM, ...args], { timeout: COMMAND_TIMEOUT_MS });
}

/** Creates a cluster secret, a user who may access only the banks, and a user who may only read. */
export async function createUsers(folder: string): Promise<Access> {
  const [secret, password] = [randomBytes(24).toString('hex'), randomBytes(24).toString('hex')];
  const [secretFile, passwordFile, users] = [
    join(folder, 'secret'),
    join(folder, 'password'),
    join(folder, 'users.json'),
  ];
  await writeFile(secretFile, secret, { mode: 0o600 });
  await writeFile(passwordFile, password, { mode: 0o600 });
  const files = ['--users', users, '--password-file', passwordFile];
  await keyval('user', 'add', 'customer', ...files, '--read', ROOT, '--write', ROOT, '--lock', ROOT);
  await keyval('user', 'add', 'backup', ...files, '--read', '*');
  return {
    nodeArgs: ['--secret-file', secretFile, '--users', users],
    backupArgs: ['--user', 'backup', '--password-file', passwordFile],
    operator: { secret },
    customer: { user: 'customer', password },
  };
}

/** Runs `keyval backup` and returns the keys in the file. Rejects if the command fails or the file is invalid. */
export async function takeBackup(file: string, endpoints: readonly string[], { backupArgs }: Access): Promise<Keys> {
  const balancer = balancerOfRun();
  const route = balancer === undefined ? [endpoints.join(',')] : [balancer, '--direct-routing', 'off'];
  for (let attempt = 1; ; attempt++) {
    try {
      await keyval('backup', file, '--endpoints', ...route, ...backupArgs);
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
