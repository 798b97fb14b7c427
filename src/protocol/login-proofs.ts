/**
 * Computes the proofs for a login with the cluster secret. Each proof is an HMAC-SHA256 of the handshake, keyed with
 * the secret.
 *
 * Between nodes, the caller's proof includes the address of the node that it connects to, and that node's proof covers
 * its entire reply (WLCM). An attacker therefore cannot relay a handshake to a third node to impersonate either side.
 *
 * A client's proof omits the address, because a client may reach a node through an address that the node does not know.
 */
import type { Crypto } from '../base/ports.ts';
import { NONCE_BYTES, PROOF_BYTES, WELCOME_PROOF } from './hello-codec.ts';

const encoder = new TextEncoder();
const CALLER: Uint8Array = encoder.encode('caller');
const CALLEE: Uint8Array = encoder.encode('callee');
const NODE_CALLER: Uint8Array = encoder.encode('node caller');
const NODE_CALLEE: Uint8Array = encoder.encode('node callee');

export interface Handshake {
  /** The body of the caller's first frame (HELO). */
  readonly hello: Uint8Array;
  /** The body of the node's challenge (CHAL). */
  readonly challenge: Uint8Array;
  /** The address of the node that the caller connects to, if the challenge requires it. */
  readonly called: string;
}

export function callerProof(crypto: Crypto, secret: Uint8Array, { hello, challenge, called }: Handshake): Uint8Array {
  if (isPlain(challenge)) return crypto.hmac(secret, [CALLER, hello, challenge]);
  const address = encoder.encode(called);
  // The variable-length HELO comes last, so that two different handshakes never produce the same HMAC input.
  return crypto.hmac(secret, [NODE_CALLER, challenge, Uint8Array.of(address.length), address, hello]);
}

/**
 * Computes the proof that a node returns to the caller. `welcome` is the body of its reply, whose proof field is
 * ignored.
 */
export function calleeProof(crypto: Crypto, secret: Uint8Array, handshake: Handshake, welcome: Uint8Array): Uint8Array {
  if (isPlain(handshake.challenge)) return crypto.hmac(secret, [CALLEE, handshake.hello, handshake.challenge]);
  const before = welcome.subarray(0, WELCOME_PROOF);
  const after = welcome.subarray(WELCOME_PROOF + PROOF_BYTES);
  return crypto.hmac(secret, [NODE_CALLEE, callerProof(crypto, secret, handshake), before, after]);
}

/**
 * Returns whether the challenge is a bare nonce, in which case the proof does not include the called node's address.
 */
export function isPlain(challenge: Uint8Array): boolean {
  return challenge.length === NONCE_BYTES;
}
