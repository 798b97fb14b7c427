/** Name and password of a client, from its options or its URL. No message shows either: they may have been mixed up. */
import { KeyvalError } from '../../errors.ts';
import { PASSWORD_BYTES_MAX, passwordBytes, USER_NAME_FORM, USER_NAME_RULE } from '../../protocol/password-proofs.ts';

/** Plain data: the renewal thread gets a copy. */
export interface UserLogin {
  readonly name: string;
  readonly password: Uint8Array;
  /** By salt, hexadecimal: what scrypt has made of the password. */
  readonly stretched: Map<string, Uint8Array>;
}

/** Null: neither is given. @throws KeyvalError KV_USAGE */
export function userLoginOf(name: string | undefined, given: unknown): UserLogin | null {
  if (name === undefined && given === undefined) return null;
  if (name === undefined) throw usage('a password is given without a user; name one with --user (or the option user)');
  if (given === undefined) {
    throw usage(
      'the user has no password; give it with --password-file (or the option password), or write keyval://NAME:PASSWORD@host. A secret has a colon before it: keyval://:SECRET@host',
    );
  }
  if (!USER_NAME_FORM.test(name)) throw usage(`the name of a user is ${USER_NAME_RULE}`);
  return { name, password: passwordBytes(mustBePassword(given)), stretched: new Map() };
}

/** @throws KeyvalError KV_USAGE */
export function mustBePassword(given: unknown): string {
  if (typeof given === 'string' && !given.isWellFormed())
    throw usage('the password contains a lone surrogate, which UTF-8 cannot encode');
  if (typeof given === 'string' && given !== '' && passwordBytes(given).length <= PASSWORD_BYTES_MAX) return given;
  throw usage(`a password is a string of 1 to ${PASSWORD_BYTES_MAX} bytes`);
}

function usage(message: string): KeyvalError {
  return new KeyvalError('KV_USAGE', message);
}
