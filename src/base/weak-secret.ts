/**
 * Detects secrets that are easy to guess. The secret is never transmitted, but an attacker who has recorded one login
 * can test billions of guesses per second offline, which quickly finds short secrets, words and patterns.
 */
import { normalizeSecret } from './secret.ts';

const LENGTH_MIN = 16;
/** The minimum number of distinct pairs of adjacent characters. Repetitive secrets and small alphabets have few. */
const PAIRS_MIN = 8;
/** Common passwords, which do not count towards a secret's strength. Neither do runs such as `abc`, `321` and `aaa`. */
const COMMON_PASSWORDS = /change.?me|default|example|keyval|letmein|password|qwertyuiop|asdfghjkl|zxcvbnm|secret/;

/** The command names a new file, because overwriting a file would retain its permissions. */
export const WEAK_SECRET_ADVICE =
  'write a random secret to a new file that only you can read: (umask 077 && head -c 32 /dev/urandom | base64 > new-secret)';
/** The name of a released log event, which must not change. Log it with `WEAK_SECRET_ADVICE` as the field `advice`. */
export const WEAK_SECRET =
  'the secret is short or easily guessed from a recorded login; this writes a good one, for all nodes and clients: head -c 32 /dev/urandom | base64 > secret';

export function isWeakSecret(given: Uint8Array): boolean {
  const secret = normalizeSecret(given);
  if (secret.length < LENGTH_MIN) return true;
  const text = Array.from(secret, (byte) => String.fromCharCode(byte)).join('');
  const pairs = new Set<string>();
  for (const part of text.toLowerCase().split(COMMON_PASSWORDS)) {
    for (let at = 1; at < part.length; at += 1) {
      const isStep = Math.abs(part.charCodeAt(at) - part.charCodeAt(at - 1)) <= 1;
      if (!isStep) pairs.add(part.slice(at - 1, at + 1));
    }
  }
  return pairs.size < PAIRS_MIN;
}
