/**
 * Parses and validates the users file (docs/operations/users.md). Errors give the position of an invalid value but
 * never quote it, because it may be a password that was pasted by mistake.
 */
import * as v from 'valibot';
import { finish, StepCounter, type Steps } from '../../base/steps.ts';
import { KeyvalError } from '../../errors.ts';
import { type JsonPath, JsonSyntaxError, locateInJson, readJson, type TextPosition } from '../../json/json-text.ts';
import { USER_NAME_FORM, USER_NAME_RULE } from '../../protocol/password-proofs.ts';
import { HASH_FORM } from './hash-text.ts';
import { type Grants, RIGHTS } from './permissions.ts';

export interface UserEntry extends Grants {
  readonly name: string;
  readonly passwordHash?: string;
  /** The name in the TLS client certificates that log in as this user. */
  readonly certificate?: string;
}

export interface UsersDocument {
  /** A random string from which dummy salts are derived for user names that do not exist. */
  readonly seed?: string;
  readonly users: readonly UserEntry[];
}

const SEED_RULE = 'a file with passwords has a "seed" of 16 or more random characters';

function text(form: RegExp, rule: string): v.GenericSchema<string> {
  return v.pipe(v.string(rule), v.regex(form, rule));
}

const PREFIXES_RULE = 'a right is a list of key prefixes, such as ["app/"]; [""] stands for all keys';
const NOT_TEXT = /[\ufffd\p{Cs}]/u;
// The schemas do not descend into lists: `findProblem` checks their entries, so that it can yield in between.
const prefixes = v.exactOptional(v.custom<unknown[]>(Array.isArray, PREFIXES_RULE));
const userSchema = v.strictObject(
  {
    name: text(USER_NAME_FORM, `"name" is ${USER_NAME_RULE}`),
    passwordHash: v.exactOptional(text(HASH_FORM, '"passwordHash" is a hash as `keyval user add` writes it')),
    certificate: v.exactOptional(text(/^\P{Cc}{1,255}$/u, '"certificate" is the name in a client certificate')),
    read: prefixes,
    write: prefixes,
    lock: prefixes,
    admin: prefixes,
  },
  'a user is an object with "name" and no other members than "passwordHash", "certificate", "read", "write", "lock" and "admin"',
);
const schema = v.strictObject(
  {
    seed: v.exactOptional(text(/^.{16,}$/, SEED_RULE)),
    users: v.custom<unknown[]>(Array.isArray, '"users" is a list'),
  },
  'the file is an object with "users" and no other member than "seed"',
);

interface Problem {
  readonly at: JsonPath;
  readonly what: string;
}

/**
 * Parses the contents of a users file. `path` is used only in error messages.
 * @throws KeyvalError KV_USAGE with the line and column of the first error.
 */
export function parseUsers(source: string, path: string): UsersDocument {
  return finish(parseUsersInSteps(source, path));
}

/** Does the same as `parseUsers` in small steps. */
export function* parseUsersInSteps(source: string, path: string): Steps<UsersDocument> {
  const value = yield* jsonOf(source, path);
  const problem = (yield* findProblem(value)) ?? (yield* findConflict(value as UsersDocument));
  if (problem !== null) throw mistake(path, yield* locateInJson(source, problem.at), problem.what);
  return value as UsersDocument;
}

function* jsonOf(source: string, path: string): Steps<unknown> {
  try {
    return yield* readJson(source);
  } catch (error) {
    if (!(error instanceof JsonSyntaxError)) throw error;
    throw mistake(path, error.position, error.message);
  }
}

/** Finds a value that has the wrong type or format. */
function* findProblem(value: unknown): Steps<Problem | null> {
  const counter = new StepCounter();
  const file = v.safeParse(schema, value, { abortEarly: true });
  if (!file.success) return problemOf([], file.issues[0]);
  for (const [index, entry] of file.output.users.entries()) {
    const user = v.safeParse(userSchema, entry, { abortEarly: true });
    if (!user.success) return problemOf(['users', index], user.issues[0]);
    for (const right of RIGHTS) {
      for (const [position, prefix] of (user.output[right] ?? []).entries()) {
        const what = prefixProblem(prefix);
        if (what !== null) return { at: ['users', index, right, position], what };
        if (counter.count()) yield;
      }
    }
    if (counter.count()) yield;
  }
  return null;
}

function prefixProblem(prefix: unknown): string | null {
  if (typeof prefix !== 'string') return PREFIXES_RULE;
  return NOT_TEXT.test(prefix) ? 'a prefix is not valid text; save the file as UTF-8' : null;
}

function problemOf(parent: JsonPath, { path, message }: v.BaseIssue<unknown>): Problem {
  return { at: [...parent, ...(path ?? []).map(({ key }) => key as string | number)], what: message };
}

/** Finds entries that are valid by themselves but not together. */
function* findConflict({ seed, users }: UsersDocument): Steps<Problem | null> {
  const counter = new StepCounter();
  for (const member of ['name', 'certificate'] as const) {
    const seen = new Set<string>();
    for (const [index, { [member]: value }] of users.entries()) {
      if (value === undefined) continue;
      if (seen.has(value)) return { at: ['users', index, member], what: `an earlier user has the same "${member}"` };
      seen.add(value);
      if (counter.count()) yield;
    }
  }
  const lacksSeed = seed === undefined && users.some(({ passwordHash }) => passwordHash !== undefined);
  return lacksSeed ? { at: [], what: SEED_RULE } : null;
}

function mistake(path: string, { line, column }: TextPosition, what: string): KeyvalError {
  return new KeyvalError('KV_USAGE', `--users: ${path}:${line}:${column}: ${what}`);
}
