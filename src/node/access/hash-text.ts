/**
 * Formats and parses password hashes in the users file. The format is `scrypt:SALT:STORED_KEY:NODE_KEY`, with each part
 * in base64url.
 */
import type { PasswordHash } from '../../protocol/password-proofs.ts';

export const HASH_FORM: RegExp = /^scrypt:[\w-]{22}:[\w-]{43}:[\w-]{43}$/;

export function formatHash({ salt, storedKey, nodeKey }: PasswordHash): string {
  return ['scrypt', ...[salt, storedKey, nodeKey].map((part) => Buffer.from(part).toString('base64url'))].join(':');
}

/** Parses a password hash. `text` must match `HASH_FORM`. */
export function parseHash(text: string): PasswordHash {
  const part = (index: number): Uint8Array => Buffer.from(text.split(':')[index] as string, 'base64url');
  return { salt: part(1), storedKey: part(2), nodeKey: part(3) };
}
