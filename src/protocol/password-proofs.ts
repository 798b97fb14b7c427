/**
 * Computes the proofs for a password login, modelled on SCRAM (RFC 5802) with scrypt. The client proves that it knows
 * the password, and the node proves that it has the password's hash. Neither is transmitted, a stolen hash is not
 * enough to log in, and the client performs the expensive scrypt step.
 */
import type { Crypto } from '../base/ports.ts';

export const SALT_BYTES = 16;
export const PASSWORD_BYTES_MAX = 1024;
export const USER_NAME_FORM: RegExp = /^[A-Za-z0-9_][A-Za-z0-9._@-]{0,63}$/;
export const USER_NAME_RULE =
  '1 to 64 letters, digits, underscores, dots, dashes or @ signs, starting with a letter, digit or underscore';

/** The values that a node stores to verify a password. */
export interface PasswordHash {
  readonly salt: Uint8Array;
  readonly storedKey: Uint8Array;
  readonly nodeKey: Uint8Array;
}

/** The bodies of the two handshake frames that the proofs cover. */
export type Transcript = readonly [hello: Uint8Array, challenge: Uint8Array];

const utf8 = new TextEncoder();
const CLIENT_KEY: Uint8Array = utf8.encode('client key');
const STORED_KEY: Uint8Array = utf8.encode('stored key');
const NODE_KEY: Uint8Array = utf8.encode('node key');

/** Encodes a password as NFC-normalized UTF-8, so that accented characters match regardless of how they were typed. */
export function passwordBytes(password: string): Uint8Array {
  return utf8.encode(password.normalize('NFC'));
}

/**
 * Derives the values that a node stores for a password. `stretched` is the scrypt output for the password and `salt`.
 */
export function hashOf(crypto: Crypto, stretched: Uint8Array, salt: Uint8Array): PasswordHash {
  const storedKey = storedKeyOf(crypto, crypto.hmac(stretched, [CLIENT_KEY]));
  return { salt, storedKey, nodeKey: crypto.hmac(stretched, [NODE_KEY]) };
}

export async function hashPassword(crypto: Crypto, password: string, salt: Uint8Array): Promise<PasswordHash> {
  return hashOf(crypto, await crypto.scrypt(passwordBytes(password), salt), salt);
}

export function clientProof(crypto: Crypto, stretched: Uint8Array, transcript: Transcript): Uint8Array {
  const clientKey = crypto.hmac(stretched, [CLIENT_KEY]);
  return xor(clientKey, crypto.hmac(storedKeyOf(crypto, clientKey), transcript));
}

export function isClientProof(
  crypto: Crypto,
  { storedKey }: PasswordHash,
  transcript: Transcript,
  proof: Uint8Array,
): boolean {
  const mask = crypto.hmac(storedKey, transcript);
  return proof.length === mask.length && crypto.equal(storedKeyOf(crypto, xor(proof, mask)), storedKey);
}

export function nodeProof(crypto: Crypto, { nodeKey }: PasswordHash, transcript: Transcript): Uint8Array {
  return crypto.hmac(nodeKey, transcript);
}

function storedKeyOf(crypto: Crypto, clientKey: Uint8Array): Uint8Array {
  return crypto.hmac(clientKey, [STORED_KEY]);
}

function xor(a: Uint8Array, b: Uint8Array): Uint8Array {
  return a.map((byte, at) => byte ^ (b[at] as number));
}
