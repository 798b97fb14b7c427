/** The actions of `keyval user`, which add, change, remove and list the users in a users file. */

import { randomUUID } from 'node:crypto';
import { DATABASE_PREFIXES } from '../../base/redis-databases.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { editFile } from '../../io/fs/edited-file.ts';
import { FILE_BYTES_MAX, type NamedFile, readNamedFile } from '../../io/fs/watched-file.ts';
import { type Grants, RIGHTS } from '../../node/access/user.ts';
import { parseUsers, type UserEntry, type UsersDocument, wildcardWarning } from '../../node/access/users-document.ts';
import type { ActionDefinition } from '../shared/action-command.ts';
import { type Format, printResult, printResults } from '../shared/output.ts';
import { note } from '../shared/streams.ts';
import { table } from '../shared/table.ts';
import type { Values } from '../shared/values.ts';
import { newPasswordHash } from './new-password.ts';

interface Job {
  readonly file: NamedFile;
  readonly name: string;
  readonly values: Values;
  readonly format: Format;
}

export interface UserAction extends ActionDefinition {
  run(job: Job): Promise<void>;
}

const add: UserAction = {
  name: 'add',
  synopsis: 'add NAME',
  summary: 'add a user with the given permissions, who logs in with a password or with --certificate',
  options: ['users', 'certificate', 'redis-database', ...RIGHTS],
  takesOperand: true,
  async run(job) {
    const { file, name, values } = job;
    const grants = grantsOf(values);
    const certificate = values.text('certificate');
    const hasPassword = certificate === undefined || values.isGiven('password-file');
    const login = {
      ...(hasPassword && { passwordHash: await newPasswordHash(values) }),
      ...(certificate !== undefined && { certificate }),
    };
    await change(job, 'added', (users) => {
      if (!users.some((user) => user.name === name)) return [...users, { name, ...login, ...grants }];
      const text = `${file.path} already contains the user '${name}'; edit the permissions in the file, or use keyval user passwd`;
      throw new KeyvalError('KV_CONFLICT', text);
    });
    noteWildcards([{ name, ...grants }]);
    if (Object.keys(grants).length === 0)
      note(`user '${name}' can read the status and metrics; for access to keys, add permissions in ${file.path}`);
  },
};

const passwd: UserAction = {
  name: 'passwd',
  synopsis: 'passwd NAME',
  summary: "change a user's password, which closes the user's connections",
  options: ['users'],
  takesOperand: true,
  async run(job) {
    indexIn(usersIn(job.file), job);
    const passwordHash = await newPasswordHash(job.values);
    await change(job, 'changed', (users) => {
      const index = indexIn(users, job);
      return users.with(index, { ...(users[index] as UserEntry), passwordHash });
    });
  },
};

const rm: UserAction = {
  name: 'rm',
  synopsis: 'rm NAME',
  summary: "remove a user, which closes the user's connections",
  options: ['users'],
  takesOperand: true,
  run: (job) => change(job, 'removed', (users) => users.toSpliced(indexIn(users, job), 1)),
};

const ls: UserAction = {
  name: 'ls',
  synopsis: 'ls',
  summary: 'validate the file and list the users with their permissions',
  options: ['users'],
  run({ file, format }) {
    const users = usersIn(file);
    noteWildcards(users);
    const lines = users.map(({ passwordHash, ...user }) => ({ ...user, hasPassword: passwordHash !== undefined }));
    const text = table([['NAME', 'LOGIN', 'READ', 'WRITE', 'LOCK', 'ADMIN'], ...users.map(rowOf)]);
    return printResults(format, { document: { users: lines }, lines, text });
  },
};

export const actions: readonly UserAction[] = [add, passwd, rm, ls];

function noteWildcards(users: readonly UserEntry[]): void {
  const warning = wildcardWarning(users);
  if (warning !== null) note(warning);
}

function rowOf(user: UserEntry): string[] {
  const logins = [user.passwordHash && 'password', user.certificate && `certificate ${user.certificate}`];
  const rights = RIGHTS.map((right) => user[right]?.map((prefix) => JSON.stringify(prefix)).join(' '));
  return [user.name, logins.filter(Boolean).join(', '), ...rights].map((cell) => cell || '-');
}

/**
 * Parses the key prefixes of `--read`, `--write`, `--lock` and `--admin`. Access to all keys must be written as `*`. An
 * empty prefix is rejected, because it is usually a stray comma or an unset shell variable.
 */
function grantsOf(values: Values): Grants {
  const databases = (values.list('redis-database') ?? []).map(parseDatabase);
  const granted = RIGHTS.flatMap((right) => {
    const prefixes = values.list(right) ?? [];
    if (prefixes.includes('')) throw usage(`--${right} has an empty prefix; for all keys, use --${right} '*'`);
    const all = [...prefixes.map((prefix) => prefix.replace(/\*$/, '')), ...(right === 'admin' ? [] : databases)];
    return all.length === 0 ? [] : [[right, all]];
  });
  return Object.fromEntries(granted);
}

/** Returns the key prefix of a database in `--redis-database`. */
function parseDatabase(text: string): string {
  const prefix = DATABASE_PREFIXES.find((_, database) => `${database}` === text);
  if (prefix) return prefix;
  throw usage(`--redis-database must be from 1 to 15, got '${text}'; for database 0, use --read, --write and --lock`);
}

function usersIn(file: NamedFile): readonly UserEntry[] {
  return parseUsers(readNamedFile(file), file.path).users;
}

function indexIn(users: readonly UserEntry[], { file, name }: Job): number {
  const index = users.findIndex((user) => user.name === name);
  if (index < 0) throw new KeyvalError('KV_NOT_FOUND', `${file.path} has no user '${name}'; see keyval user ls`);
  return index;
}

async function change(
  { file, name, format }: Job,
  done: string,
  edit: (users: readonly UserEntry[]) => readonly UserEntry[],
): Promise<void> {
  await editFile(file, (before) => {
    const { seed = randomUUID(), users }: UsersDocument = before ? parseUsers(before, file.path) : { users: [] };
    const after = fileText({ seed, users: edit(users) }, file);
    parseUsers(after, `${file.path} after this change`);
    return after;
  });
  await printResult(format, { user: name, done }, `user '${name}' ${done}`);
}

/**
 * Formats the file with indentation, or without it if it would otherwise be too large for a node. @throws KeyvalError
 * KV_TOO_LARGE
 */
function fileText(document: UsersDocument, { path }: NamedFile): string {
  const indented = `${JSON.stringify(document, null, 2)}\n`;
  if (Buffer.byteLength(indented) <= FILE_BYTES_MAX) return indented;
  const compact = JSON.stringify(document);
  const bytes = Buffer.byteLength(compact);
  if (bytes <= FILE_BYTES_MAX) return compact;
  const problem = `${path} would have ${bytes} bytes, but a node reads at most ${FILE_BYTES_MAX}`;
  throw new KeyvalError('KV_TOO_LARGE', `${problem}; the file is unchanged; remove users or prefixes first`);
}
