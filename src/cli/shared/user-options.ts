/** As whom `keyval` logs in. A password is never an option's value, which every process on the machine could read. */
import { bareSecret } from '../../base/secret.ts';
import type { ConnectOptions } from '../../client/input/options.ts';
import { readSecretFile } from '../../io/fs/files.ts';
import { USER_NAME_RULE } from '../../protocol/password-proofs.ts';
import { path, text } from '../config/kinds.ts';
import type { ConfigOption } from '../config/option.ts';
import { usage, type Values } from './values.ts';

export const PASSWORD_VARIABLE = 'KEYVAL_PASSWORD';

export const userOptions: readonly ConfigOption[] = [
  {
    name: 'user',
    environment: 'KEYVAL_USER',
    // The client checks the form: a complaint from here would show NAME:PASSWORD to whoever reads the log.
    kind: text(USER_NAME_RULE, /./),
    standard: null,
    describe: 'user to log in as',
  },
  {
    name: 'password-file',
    environment: 'KEYVAL_PASSWORD_FILE',
    kind: path(),
    standard: null,
    describe: `file with the password of the user; without it ${PASSWORD_VARIABLE} is the password`,
  },
];

/** @throws KeyvalError KV_USAGE */
export async function userOptionsOf(values: Values): Promise<Pick<ConnectOptions, 'user' | 'password'>> {
  const user = values.text('user');
  const file = values.text('password-file');
  const password = file === undefined ? process.env[PASSWORD_VARIABLE] || undefined : await readPasswordFile(file);
  return { ...(user === undefined ? {} : { user }), ...(password === undefined ? {} : { password }) };
}

export async function readPasswordFile(file: string): Promise<string> {
  return passwordIn(await readSecretFile(file, '--password-file'));
}

/** Without what editors and shells add. @throws KeyvalError KV_USAGE */
export function passwordIn(bytes: Uint8Array): string {
  const password = new TextDecoder().decode(bareSecret(bytes));
  if (/[\ufffd\n]/.test(password)) throw usage('a password is one line of text in UTF-8');
  return password;
}
