/**
 * Points out white space around a secret or a password, which an editor or a paste has usually added. It is never
 * removed, because existing clusters and users may depend on it.
 */
import { normalizeSecret } from './secret.ts';

/** The log event of a node or a gossip member whose own secret has such white space. */
export const SPACED_SECRET = 'a secret starts or ends with white space';
export const SPACED_SECRET_ADVICE =
  'the white space is part of the secret, so all nodes and clients need it too; to remove it from a running cluster, rotate the secret (docs/operations/rotating-the-secret.md)';

/** Returns true if `text` starts or ends with white space, which includes line breaks. */
export function hasOuterSpace(text: string): boolean {
  return text !== text.trim();
}

/** Like `hasOuterSpace`, but disregards the one final line break that nodes accept, and binary secrets. */
export function isSpacedSecret(given: Uint8Array): boolean {
  const decoder = new TextDecoder();
  const text = decoder.decode(normalizeSecret(given));
  const hasExtraLineEnd = /[\r\n]$/.test(decoder.decode(given).replace(/\r?\n$/, ''));
  return !text.includes('\ufffd') && (hasExtraLineEnd || hasOuterSpace(text));
}

/** Returns the clause to append to the error for a rejected secret, or '' if it has no white space to point out. */
export function secretHint(secret: Uint8Array): string {
  return isSpacedSecret(secret) ? spaceHint('secret') : '';
}

/** Does the same as `secretHint` for a password, in which every line break counts. */
export function passwordHint(password: string): string {
  if (password.endsWith('\n'))
    return '; the password ends with a line break, so remove that if you read the password from a file';
  return hasOuterSpace(password) ? spaceHint('password') : '';
}

function spaceHint(noun: string): string {
  return `; the given ${noun} starts or ends with white space, so remove any stray spaces or blank lines`;
}
