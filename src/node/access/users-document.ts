/**
 * What a users file holds (docs/users.md). A mistake is told by its place and never by its value, which may be a password
 * that somebody has written there.
 */
import * as v from 'valibot';
import { JsonDocument, JsonMistake, type JsonPath, type Place } from '../../base/json-text.ts';
import { KeyvalError } from '../../errors.ts';
import { USER_NAME_FORM, USER_NAME_RULE } from '../../protocol/password-proofs.ts';
import { HASH_FORM } from './hash-text.ts';
import type { Grants } from './user.ts';

export interface UserEntry extends Grants {
  readonly name: string;
  readonly passwordHash?: string;
  /** Name of the client certificates that log in as this user. */
  readonly certificate?: string;
}

export interface UsersDocument {
  /** Random text from which salts are made up for names that do not exist. */
  readonly seed?: string;
  readonly users: readonly UserEntry[];
}

const SEED_RULE = 'a file with passwords has a "seed" of 16 or more random characters';

function text(form: RegExp, rule: string): v.GenericSchema<string> {
  return v.pipe(v.string(rule), v.regex(form, rule));
}

const PREFIXES_RULE = 'a right is a list of key prefixes, such as ["app/"]; [""] stands for all keys';
const prefix = v.pipe(
  v.string(PREFIXES_RULE),
  v.regex(/^[^\ufffd\p{Cs}]*$/u, 'a prefix is no text; save the file as UTF-8'),
);
const prefixes = v.exactOptional(v.array(prefix, PREFIXES_RULE));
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
  { seed: v.exactOptional(text(/^.{16,}$/, SEED_RULE)), users: v.array(userSchema, '"users" is a list') },
  'the file is an object with "users" and no other member than "seed"',
);

/** `path` names the file in errors. @throws KeyvalError KV_USAGE with line and column of the first mistake */
export function parseUsers(source: string, path: string): UsersDocument {
  const json = jsonOf(source, path);
  const result = v.safeParse(schema, json.value, { abortEarly: true });
  if (!result.success) {
    const [issue] = result.issues;
    throw mistake(path, json.placeOf((issue.path ?? []).map(({ key }) => key as string | number)), issue.message);
  }
  const conflict = conflictIn(result.output);
  if (conflict !== null) throw mistake(path, json.placeOf(conflict.at), conflict.what);
  return result.output;
}

function jsonOf(source: string, path: string): JsonDocument {
  try {
    return new JsonDocument(source);
  } catch (error) {
    if (!(error instanceof JsonMistake)) throw error;
    const what = error.message.replace(/(?<=, not )[\w$]+$|^[\w$]+(?= behind)/, 'a word without quotes');
    throw mistake(path, error.place, what);
  }
}

function conflictIn({ seed, users }: UsersDocument): { at: JsonPath; what: string } | null {
  for (const member of ['name', 'certificate'] as const) {
    const seen = new Set<string>();
    for (const [index, { [member]: value }] of users.entries()) {
      if (value === undefined) continue;
      if (seen.has(value)) return { at: ['users', index, member], what: `an earlier user has the same "${member}"` };
      seen.add(value);
    }
  }
  const lacksSeed = seed === undefined && users.some(({ passwordHash }) => passwordHash !== undefined);
  return lacksSeed ? { at: [], what: SEED_RULE } : null;
}

function mistake(path: string, { line, column }: Place, what: string): KeyvalError {
  return new KeyvalError('KV_USAGE', `--users: ${path}:${line}:${column}: ${what}`);
}
