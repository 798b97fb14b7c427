/**
 * Implements the login handshake as two state machines without I/O: `Caller` for the side that connects and `Callee`
 * for the node that accepts. hello-codec.ts describes the frames, and login-proofs.ts describes the authentication.
 */

import { readU16 } from '../base/bytes.ts';
import { isPartitionCount } from '../base/hash-slot.ts';
import type { Crypto, Random } from '../base/ports.ts';
import { secretVariants } from '../base/secret.ts';
import { secretHint } from '../base/white-space.ts';
import { codeOfWire, KeyvalError } from '../errors.ts';
import { FAIL_CODE, FAIL_TEXT } from './client-codec.ts';
import { splitFailText } from './deadlock-cycle.ts';
import { isWrongSecret, oldPeerText, receivedError, WRONG_SECRET } from './error-texts.ts';
import type { FrameDecoder } from './frame-decoder.ts';
import type { FrameWriter } from './frame-writer.ts';
import {
  decodeChallenge,
  decodeProof,
  decodeWelcome,
  encodeChallenge,
  encodeHello,
  encodeProof,
  encodeWelcome,
  type Hello,
  NO_MEMBER,
  NO_PROOF,
  NONCE_BYTES,
  type Proof,
  type RoutingTable,
  WELCOME_PROOF,
  type Welcome,
} from './hello-codec.ts';
import { PROTOCOL_VERSION, PROTOCOL_VERSION_OLDEST } from './limits.ts';
import { calleeProof, callerProof, type Handshake, isPlain } from './login-proofs.ts';
import { CHAL, FAIL, HELO, opcodeName, PROV, WLCM } from './opcode.ts';

export type HelloFields = Omit<Hello, 'versionOldest' | 'version' | 'nonce'> & {
  /** The newest protocol version that the caller offers. Defaults to PROTOCOL_VERSION. */
  readonly version?: number;
  /**
   * For a node, the cluster version, which is the oldest protocol version that it accepts from a peer. It defaults to
   * PROTOCOL_VERSION_OLDEST and is not sent.
   */
  readonly clusterVersion?: number;
};

export class Caller {
  readonly #crypto: Crypto;
  readonly #secret: Uint8Array | null;
  readonly #hello: Hello;
  readonly #clusterVersion: number;
  readonly #callee: string;
  #helloBody: Uint8Array = NO_PROOF;
  #handshake: Handshake | null = null;

  /** `callee` is the advertised address of the node to log in to. Clients leave it empty. */
  constructor(fields: HelloFields, secret: Uint8Array | null, crypto: Crypto, random: Random, callee = '') {
    const { clusterVersion = PROTOCOL_VERSION_OLDEST, version = PROTOCOL_VERSION, ...hello } = fields;
    const nonce = new Uint8Array(NONCE_BYTES);
    random.fill(nonce);
    this.#crypto = crypto;
    this.#secret = secret;
    this.#clusterVersion = clusterVersion;
    this.#callee = callee;
    this.#hello = { ...hello, version, versionOldest: PROTOCOL_VERSION_OLDEST, nonce };
  }

  /** The body of the HELO frame, exactly as it was sent. */
  get helloBody(): Uint8Array {
    return this.#helloBody;
  }

  /** Starts the login by sending HELO. */
  start(writer: FrameWriter): void {
    writer.begin(HELO, 0);
    const from = writer.length;
    encodeHello(writer, this.#hello);
    this.#helloBody = writer.buffer.slice(from, writer.length);
    writer.end();
  }

  /**
   * Handles one login frame from the node. Returns the node's welcome if the login is complete, or null if more frames
   * are expected.
   * @throws KeyvalError with the node's error if it rejected the login, KV_UNAUTHORIZED if the node fails to
   *   authenticate itself, or KV_BAD_FRAME for an unexpected frame.
   */
  received(frame: FrameDecoder, writer: FrameWriter): Welcome | null {
    const body = frame.buffer.slice(frame.bodyStart, frame.bodyEnd);
    if (frame.opcode === CHAL) return this.#prove(body, writer);
    if (frame.opcode === WLCM) return this.#welcome(body);
    if (frame.opcode === FAIL) throw this.#withHint(decodeFail(body));
    throw new KeyvalError(
      'KV_BAD_FRAME',
      `expected WLCM, CHAL or FAIL during the login, got ${opcodeName(frame.opcode)}`,
    );
  }

  #withHint(error: KeyvalError): KeyvalError {
    const hint = this.#secret !== null && isWrongSecret(error) ? secretHint(this.#secret) : '';
    return hint === '' ? error : new KeyvalError(error.code, error.message + hint);
  }

  #prove(challenge: Uint8Array, writer: FrameWriter): null {
    if (this.#secret === null) {
      throw new KeyvalError(
        'KV_UNAUTHORIZED',
        'the node requires authentication; pass the cluster secret with --secret-file (or the secret option), or log in with --user',
      );
    }
    this.#checkChallenge(challenge);
    const called = isPlain(challenge) ? '' : this.#callee;
    this.#handshake = { hello: this.#helloBody, challenge, called };
    const proof = callerProof(this.#crypto, this.#secret, this.#handshake);
    writer.begin(PROV, 0);
    encodeProof(writer, { proof, called });
    writer.end();
    return null;
  }

  /**
   * Rejects a malformed or downgraded challenge. A client's proof includes no address, so an attacker could relay it to
   * another node. A node therefore never sends such a proof.
   */
  #checkChallenge(challenge: Uint8Array): void {
    if (isPlain(challenge) !== (this.#hello.peer === null))
      throw new KeyvalError('KV_BAD_FRAME', 'malformed CHAL frame: the nonce has the wrong length');
    const { version } = decodeChallenge(challenge);
    if (version !== null) checkPeerVersion(this.#callee, version, this.#clusterVersion);
  }

  #welcome(body: Uint8Array): Welcome {
    const welcome = decodeWelcome(body, this.#hello.target !== undefined);
    checkTable(welcome.table);
    if (this.#hello.peer !== null) checkPeerVersion(this.#callee, welcome.version, this.#clusterVersion);
    if (this.#secret === null) return welcome;
    const expected = this.#handshake === null ? null : calleeProof(this.#crypto, this.#secret, this.#handshake, body);
    if (expected === null || !this.#crypto.equal(welcome.proof, expected)) {
      throw new KeyvalError(
        'KV_UNAUTHORIZED',
        'the node did not prove that it has the cluster secret; check the address, and that the node was started with the same secret',
      );
    }
    return welcome;
  }
}

/**
 * Checks that a peer supports the protocol version that the cluster uses.
 * @throws KeyvalError KV_VERSION if the peer is too old.
 */
export function checkPeerVersion(address: string, version: number, clusterVersion: number): void {
  if (version < clusterVersion) throw new KeyvalError('KV_VERSION', oldPeerText(address, version, clusterVersion));
}

/**
 * Validates a routing table.
 * @throws KeyvalError KV_BAD_FRAME if its partition count or a member index is invalid.
 */
export function checkTable({ partitions, self, members, primaries }: RoutingTable): void {
  const isValidIndex = (one: number): boolean => one < members.length || one === NO_MEMBER;
  const isValid = isPartitionCount(partitions) && isValidIndex(self) && primaries.every(isValidIndex);
  if (!isValid) throw new KeyvalError('KV_BAD_FRAME', 'the node sent an invalid routing table');
}

/** The node's side of the login handshake. If the node has no secret, it accepts every caller. */
export class Callee {
  /** True if the caller authenticated with the additional secret that is accepted during a rotation. */
  usedAcceptSecret = false;
  readonly #crypto: Crypto;
  /** The node's secret. After a successful proof, it is the exact secret that the caller used. */
  #secret: Uint8Array | null;
  readonly #acceptSecret: Uint8Array | undefined;
  readonly #random: Random;
  #handshake: Handshake | null = null;

  /**
   * The caller may authenticate with `acceptSecret` instead of `secret`. The node then uses that secret for its own
   * proof.
   */
  constructor(secret: Uint8Array | null, crypto: Crypto, random: Random, acceptSecret?: Uint8Array) {
    this.#acceptSecret = acceptSecret;
    this.#crypto = crypto;
    this.#secret = secret;
    this.#random = random;
  }

  /**
   * Handles the caller's HELO. Returns true if no authentication is required, or false after sending a challenge.
   * `version` is the newest protocol version that both sides support if the caller is a node, and null for a client.
   */
  hello(body: Uint8Array, version: number | null, writer: FrameWriter): boolean {
    if (this.#secret === null) return true;
    const nonce = new Uint8Array(NONCE_BYTES);
    this.#random.fill(nonce);
    writer.begin(CHAL, 0);
    const from = writer.length;
    encodeChallenge(writer, { nonce, version });
    this.#handshake = { hello: body, challenge: writer.buffer.slice(from, writer.length), called: '' };
    writer.end();
    return false;
  }

  /**
   * Verifies the caller's proof. Returns the address that the caller meant to reach, for comparison with this node's
   * address, or '' if the proof includes none.
   * @throws KeyvalError KV_UNAUTHORIZED if the proof is wrong.
   */
  proof(body: Uint8Array): string {
    const given = decodeProof(body);
    if (this.#secret === null || this.#handshake === null || given === null || !this.#verify(given)) {
      throw wrongSecret();
    }
    return given.called;
  }

  #verify({ proof, called }: Proof): boolean {
    const handshake = { ...(this.#handshake as Handshake), called };
    const isNamed = called !== '';
    if (isNamed === isPlain(handshake.challenge)) return false;
    if (this.#selectSpelling(this.#secret as Uint8Array, proof, handshake)) return true;
    this.usedAcceptSecret =
      this.#acceptSecret !== undefined && this.#selectSpelling(this.#acceptSecret, proof, handshake);
    return this.usedAcceptSecret;
  }

  /**
   * Tries each accepted spelling of the secret `known`, and continues the login with the one that produces `proof`.
   * Returns false if none does.
   */
  #selectSpelling(known: Uint8Array, proof: Uint8Array, handshake: Handshake): boolean {
    for (const secret of secretVariants(known)) {
      if (!this.#crypto.equal(proof, callerProof(this.#crypto, secret, handshake))) continue;
      this.#secret = secret;
      return true;
    }
    return false;
  }

  /**
   * Completes the login by sending WLCM with the node's own proof. The proof covers this node's address, even if the
   * caller meant to reach another node. Without a secret, the proof is all zeros.
   */
  welcome(welcome: Omit<Welcome, 'proof'>, writer: FrameWriter): void {
    writer.begin(WLCM, 0);
    const from = writer.length;
    encodeWelcome(writer, { ...welcome, proof: NO_PROOF });
    if (this.#secret !== null && this.#handshake !== null) {
      const body = writer.buffer.subarray(from, writer.length);
      const handshake = { ...this.#handshake, called: welcome.address };
      body.set(calleeProof(this.#crypto, this.#secret, handshake, body), WELCOME_PROOF);
    }
    writer.end();
  }
}

export function wrongSecret(): KeyvalError {
  return new KeyvalError('KV_UNAUTHORIZED', `${WRONG_SECRET}; check --secret-file (or the secret option)`);
}

const utf8 = new TextDecoder();

/** Decodes the body of an error reply (FAIL). */
export function decodeFail(body: Uint8Array): KeyvalError {
  if (body.length < FAIL_TEXT) return new KeyvalError('KV_BAD_FRAME', 'malformed FAIL reply: the body is truncated');
  const code = codeOfWire(readU16(body, FAIL_CODE));
  const text = utf8.decode(body.subarray(FAIL_TEXT));
  if (code !== 'KV_DEADLOCK') return receivedError(code, text);
  const { message, cycle } = splitFailText(text);
  return new KeyvalError(code, message, { cycle });
}
