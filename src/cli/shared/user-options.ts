/**
 * The login options of the `keyval` client. The password is never passed as an argument, because every process on the
 * machine could read it there.
 */
import { normalizeSecret } from '../../base/secret.ts';
import type { ConnectOptions } from '../../client/input/options.ts';
import { usage } from '../../errors.ts';
import { readSecretFile } from '../../io/fs/files.ts';
import { USER_NAME_RULE } from '../../protocol/password-proofs.ts';
import { path, text } from '../config/kinds.ts';
import type { ConfigOption } from '../config/option.ts';
import type { Values } from './values.ts';

export const PASSWORD_VARIABLE = 'KEYVAL_PASSWORD';

export const userOptions: readonly ConfigOption[] = [
  {
    name: 'user',
    environment: 'KEYVAL_USER',
    // The client library validates the name. An error from the option parser would quote the value, which leaks the
    // password if someone passes NAME:PASSWORD.
    kind: text(USER_NAME_RULE, /./),
    defaultValue: null,
    describe: 'user to log in as',
  },
  {
    name: 'password-file',
    environment: 'KEYVAL_PASSWORD_FILE',
    kind: path(),
    defaultValue: null,
    describe: `file that contains the user's password; overrides ${PASSWORD_VARIABLE}`,
  },
];

/**
 * Returns the user name and password for `connect`. The password comes from `--password-file` or else from
 * KEYVAL_PASSWORD.
 * @throws KeyvalError KV_USAGE if the password file is unreadable or invalid.
 */
export async function userOptionsOf(values: Values): Promise<Pick<ConnectOptions, 'user' | 'password'>> {
  const user = values.text('user');
  const file = values.text('password-file');
  const password = file === undefined ? process.env[PASSWORD_VARIABLE] || undefined : await readPasswordFile(file);
  return { ...(user === undefined ? {} : { user }), ...(password === undefined ? {} : { password }) };
}

export async function readPasswordFile(file: string): Promise<string> {
  return decodePassword(await readSecretFile(file, '--password-file'));
}

/**
 * Decodes a password from the contents of a file or standard input, without the trailing newline that editors and
 * shells add.
 * @throws KeyvalError KV_USAGE if the password is not a single line of UTF-8.
 */
export function decodePassword(bytes: Uint8Array): string {
  const password = new TextDecoder().decode(normalizeSecret(bytes));
  if (/[\ufffd\n]/.test(password)) throw usage('the password must be a single line of UTF-8 text');
  return password;
}
