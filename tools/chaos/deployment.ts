/** Starts a chaos cluster with the durable store and the user accounts that `--store` and `--user` select. */

import { randomBytes } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { runKeyval } from '../cluster/checkout.ts';
import { TestStore } from '../cluster/store.ts';
import type { Login } from './client.ts';
import { HEALING_ARGS } from './scenarios/faults.ts';
import { type Course, type Scene, startScene } from './scene.ts';

/** The credentials of the nodes, the backup command and the clients in a chaos run. */
export interface Access {
  readonly nodeArgs: readonly string[];
  readonly backupArgs: readonly string[];
  readonly operator?: Login;
  readonly customer?: Login;
}

const OPEN_ACCESS: Access = { nodeArgs: [], backupArgs: [] };

/** Creates a cluster secret, a user who may access only the keys under `root`, and a user who may only read. */
export async function createUsers(folder: string, root: string): Promise<Access> {
  const [secret, password] = [randomBytes(24).toString('hex'), randomBytes(24).toString('hex')];
  const secretFile = join(folder, 'secret');
  const passwordFile = join(folder, 'password');
  const users = join(folder, 'users.json');
  await writeFile(secretFile, secret, { mode: 0o600 });
  await writeFile(passwordFile, password, { mode: 0o600 });
  const files = ['--users', users, '--password-file', passwordFile];
  await runKeyval(['user', 'add', 'customer', ...files, '--read', root, '--write', root, '--lock', root]);
  await runKeyval(['user', 'add', 'backup', ...files, '--read', '*']);
  return {
    nodeArgs: ['--secret-file', secretFile, '--users', users],
    backupArgs: ['--user', 'backup', '--password-file', passwordFile],
    operator: { secret },
    customer: { user: 'customer', password },
  };
}

/** Starts a chaos cluster for `programs` clients, whose keys all start with `root`, and runs `play` against it. */
export async function withDeployment<T>(
  course: Course,
  { root, programs }: { readonly root: string; readonly programs: number },
  play: (scene: Scene, access: Access) => Promise<T>,
): Promise<T> {
  const { options, folder } = course;
  const access = options.user ? await createUsers(folder, root) : OPEN_ACCESS;
  const { store: kind, storeMode: mode } = options;
  const isNamed = kind !== 'default' && kind !== 'none';
  await using store = isNamed ? await TestStore.prepare({ store: kind, mode }) : null;
  const nodeArgs = [...access.nodeArgs, ...(options.losses > 0 ? HEALING_ARGS : [])];
  if (kind === 'none') nodeArgs.push('--store', 'none');
  await using scene = await startScene(course, { programs, nodeArgs, ownArgs: store?.argsOf, login: access.operator });
  return await play(scene, access);
}
