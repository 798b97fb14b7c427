/**
 * Validates the user name and password from the client's options or URL. Error messages include neither, because the
 * caller may have swapped them.
 */
import { usage } from '../../errors.ts';
import { PASSWORD_BYTES_MAX, passwordBytes, USER_NAME_FORM, USER_NAME_RULE } from '../../protocol/password-proofs.ts';

/** A user's credentials. They must be plain data, because they are copied to the lock renewal thread. */
export interface UserLogin {
  readonly name: string;
  readonly password: Uint8Array;
  /** Caches the scrypt hash of the password for each salt, keyed by the salt in hexadecimal. */
  readonly stretched: Map<string, Uint8Array>;
}

/**
 * Returns the credentials, or null if neither a user name nor a password is given.
 * @throws KeyvalError KV_USAGE if only one of them is given, or if either is invalid.
 */
export function userLoginOf(name: string | undefined, given: unknown): UserLogin | null {
  if (name === undefined && given === undefined) return null;
  if (name === undefined)
    throw usage('a password was given without a user; specify the user with --user (or the option user)');
  if (given === undefined) {
    throw usage(
      'a user was given without a password; pass it with --password-file (or the option password), or use keyval://NAME:PASSWORD@host. For a cluster secret, put a colon first: keyval://:SECRET@host',
    );
  }
  if (!USER_NAME_FORM.test(name)) throw usage(`a user name must be ${USER_NAME_RULE}`);
  return { name, password: passwordBytes(validatePassword(given)), stretched: new Map() };
}

/**
 * Validates a password and returns it.
 * @throws KeyvalError KV_USAGE if it is not a string, or is empty, too long or not valid Unicode.
 */
export function validatePassword(given: unknown): string {
  if (typeof given === 'string' && !given.isWellFormed())
    throw usage('the password contains a lone surrogate, which UTF-8 cannot encode');
  if (typeof given === 'string' && given !== '' && passwordBytes(given).length <= PASSWORD_BYTES_MAX) return given;
  throw usage(`the password must be a string of 1 to ${PASSWORD_BYTES_MAX} bytes`);
}
