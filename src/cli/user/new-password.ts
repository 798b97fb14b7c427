/** Reads a user's new password from `--password-file`, from standard input, or from a prompt on the terminal. */
import { createInterface } from 'node:readline';
import { hasOuterSpace } from '../../base/white-space.ts';
import { validatePassword } from '../../client/input/user-login.ts';
import { usage } from '../../errors.ts';
import { systemCrypto, systemRandom } from '../../io/process/random.ts';
import { formatHash } from '../../node/access/hash-text.ts';
import { hashPassword, PASSWORD_BYTES_MAX, SALT_BYTES } from '../../protocol/password-proofs.ts';
import { note, readInput } from '../shared/streams.ts';
import { decodePassword, readPasswordFile } from '../shared/user-options.ts';
import type { Values } from '../shared/values.ts';

/**
 * Reads the new password and returns its salted hash in the format of the users file.
 * @throws KeyvalError KV_USAGE if the password is empty or invalid.
 */
export async function newPasswordHash(values: Values): Promise<string> {
  const password = await newPassword(values);
  if (password === '') throw usage('the password is empty; pass it on standard input or with --password-file');
  if (hasOuterSpace(password))
    note(
      'the password starts or ends with white space, which every login must include; to remove it, run keyval user passwd',
    );
  const salt = new Uint8Array(SALT_BYTES);
  systemRandom.fill(salt);
  return formatHash(await hashPassword(systemCrypto, validatePassword(password), salt));
}

async function newPassword(values: Values): Promise<string> {
  // Only the command-line flag counts. A password file set in the environment or the configuration file holds the
  // caller's own password.
  if (values.isGiven('password-file')) return await readPasswordFile(values.text('password-file') as string);
  return process.stdin.isTTY ? await promptTwice() : decodePassword(await readInput(4 * PASSWORD_BYTES_MAX));
}

async function promptTwice(): Promise<string> {
  // The readline interface has no output stream, so the typed password is not echoed.
  using reader = createInterface({ input: process.stdin, terminal: true, historySize: 0 });
  const lines = reader[Symbol.asyncIterator]();
  const ask = async (prompt: string): Promise<string> => {
    process.stderr.write(prompt);
    const { done, value } = await lines.next();
    process.stderr.write('\n');
    if (done) throw usage('no password was entered; nothing was changed');
    return value;
  };
  const password = await ask('Password: ');
  if (password !== (await ask('Again: '))) throw usage('the passwords do not match; nothing was changed');
  if (password.includes('\ufffd')) throw usage('the password is not valid UTF-8; set the terminal to UTF-8');
  return password;
}
