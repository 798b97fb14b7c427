/**
 * The login as two state machines without I/O: `Caller` for the side that connects, `Callee` for the node. Layouts and the
 * order of frames stand in hello-codec.ts, what the two prove to each other in login-proofs.ts.
 */

import { readU16 } from '../base/bytes.ts';
import { isPartitionCount } from '../base/hash-slot.ts';
import type { Crypto, Random } from '../base/ports.ts';
import { secretSpellings } from '../base/secret.ts';
import { codeOfWire, KeyvalError } from '../errors.ts';
import { FAIL_CODE, FAIL_TEXT } from './client-codec.ts';
import { splitFailText } from './deadlock-cycle.ts';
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
import { calleeProof, callerProof, isPlain, type Said } from './login-proofs.ts';
import { CHAL, FAIL, HELO, opcodeName, PROV, WLCM } from './opcode.ts';

export type HelloFields = Omit<Hello, 'versionOldest' | 'version' | 'nonce'> & {
  /** Newest that the caller speaks; default: the newest there is. */
  readonly version?: number;
  /** Of a node: the cluster version, below which no member is; default: 1. It is not sent. */
  readonly clusterVersion?: number;
};

export class Caller {
  readonly #crypto: Crypto;
  readonly #secret: Uint8Array | null;
  readonly #hello: Hello;
  readonly #clusterVersion: number;
  readonly #callee: string;
  #helloBody: Uint8Array = NO_PROOF;
  #said: Said | null = null;

  /** `callee`: the address of the node that is meant, as that calls itself. Clients do not know it. */
  constructor(fields: HelloFields, secret: Uint8Array | null, crypto: Crypto, random: Random, callee = '') {
    const { clusterVersion = 1, version = PROTOCOL_VERSION, ...hello } = fields;
    const nonce = new Uint8Array(NONCE_BYTES);
    random.fill(nonce);
    this.#crypto = crypto;
    this.#secret = secret;
    this.#clusterVersion = clusterVersion;
    this.#callee = callee;
    this.#hello = { ...hello, version, versionOldest: PROTOCOL_VERSION_OLDEST, nonce };
  }

  /** As it was sent. */
  get helloBody(): Uint8Array {
    return this.#helloBody;
  }

  /** Speaks first. */
  start(writer: FrameWriter): void {
    writer.begin(HELO, 0);
    const from = writer.length;
    encodeHello(writer, this.#hello);
    this.#helloBody = writer.buffer.slice(from, writer.length);
    writer.end();
  }

  /**
   * Handles one frame of the node. Gives the welcome when the login is done, null when more is to come.
   * @throws KeyvalError what the node refused with, KV_UNAUTHORIZED when it cannot prove itself, KV_BAD_FRAME
   */
  received(frame: FrameDecoder, writer: FrameWriter): Welcome | null {
    const body = frame.buffer.slice(frame.bodyStart, frame.bodyEnd);
    if (frame.opcode === CHAL) return this.#prove(body, writer);
    if (frame.opcode === WLCM) return this.#welcome(body);
    if (frame.opcode === FAIL) throw decodeFail(body);
    throw new KeyvalError(
      'KV_BAD_FRAME',
      `expected WLCM, CHAL or FAIL during the login, got ${opcodeName(frame.opcode)}`,
    );
  }

  #prove(challenge: Uint8Array, writer: FrameWriter): null {
    if (this.#secret === null) {
      throw new KeyvalError(
        'KV_UNAUTHORIZED',
        'the node asks for a secret; give it with --secret-file (or the option secret), or log in with --user',
      );
    }
    this.#checkChallenge(challenge);
    const called = isPlain(challenge) ? '' : this.#callee;
    this.#said = { hello: this.#helloBody, challenge, called };
    const proof = callerProof(this.#crypto, this.#secret, this.#said);
    writer.begin(PROV, 0);
    encodeProof(writer, { proof, called });
    writer.end();
    return null;
  }

  /**
   * A proof that names nobody lets in everybody who hands it on, at each node that takes it. None is given where all are newer.
   */
  #checkChallenge(challenge: Uint8Array): void {
    if (this.#hello.peer !== null) {
      checkPeerVersion(this.#callee, decodeChallenge(challenge).version, this.#clusterVersion);
    } else if (!isPlain(challenge)) throw new KeyvalError('KV_BAD_FRAME', 'CHAL has a nonce of the wrong length');
  }

  #welcome(body: Uint8Array): Welcome {
    const welcome = decodeWelcome(body, this.#hello.target !== undefined);
    checkTable(welcome.table);
    if (this.#hello.peer !== null) checkPeerVersion(this.#callee, welcome.version, this.#clusterVersion);
    if (this.#secret === null) return welcome;
    const expected = this.#said === null ? null : calleeProof(this.#crypto, this.#secret, this.#said, body);
    if (expected === null || !this.#crypto.equal(welcome.proof, expected)) {
      throw new KeyvalError('KV_UNAUTHORIZED', 'the node does not know the secret');
    }
    return welcome;
  }
}

/** @throws KeyvalError KV_VERSION when a node is older than any member of the cluster can be */
export function checkPeerVersion(address: string, version: number, clusterVersion: number): void {
  if (version >= clusterVersion) return;
  const text = `${address} speaks protocol version ${version}, and the cluster has gone over to ${clusterVersion}; upgrade it`;
  throw new KeyvalError('KV_VERSION', text);
}

/** @throws KeyvalError KV_BAD_FRAME when requests cannot be routed by it */
export function checkTable({ partitions, self, members, primaries }: RoutingTable): void {
  const isPlace = (one: number): boolean => one < members.length || one === NO_MEMBER;
  const routes = isPartitionCount(partitions) && isPlace(self) && primaries.every(isPlace);
  if (!routes) throw new KeyvalError('KV_BAD_FRAME', 'the node sent a table by which nothing can be routed');
}

/** The node's side of the proof. Without a secret everybody is let in. */
export class Callee {
  /** True once the caller has proven the second secret instead of the node's own. */
  usedAcceptSecret = false;
  readonly #crypto: Crypto;
  /** As this node was given it, and once the caller has proven it, as that was. */
  #secret: Uint8Array | null;
  readonly #acceptSecret: Uint8Array | undefined;
  readonly #random: Random;
  #said: Said | null = null;

  /** The caller may prove `acceptSecret` instead of `secret`. The node then proves the same one in return. */
  constructor(secret: Uint8Array | null, crypto: Crypto, random: Random, acceptSecret?: Uint8Array) {
    this.#acceptSecret = acceptSecret;
    this.#crypto = crypto;
    this.#secret = secret;
    this.#random = random;
  }

  /** Takes the HELO body. `version`: between nodes that both speak. True: no proof is needed. False: a challenge was sent. */
  hello(body: Uint8Array, version: number, writer: FrameWriter): boolean {
    if (this.#secret === null) return true;
    const nonce = new Uint8Array(NONCE_BYTES);
    this.#random.fill(nonce);
    writer.begin(CHAL, 0);
    const from = writer.length;
    encodeChallenge(writer, { nonce, version });
    this.#said = { hello: body, challenge: writer.buffer.slice(from, writer.length), called: '' };
    writer.end();
    return false;
  }

  /**
   * Gives the address of the node that is meant, to be compared; '': none had to be named. @throws KeyvalError KV_UNAUTHORIZED
   */
  proof(body: Uint8Array): string {
    const given = decodeProof(body);
    if (this.#secret === null || this.#said === null || given === null || !this.#isGood(given)) {
      throw wrongSecret();
    }
    return given.called;
  }

  #isGood({ proof, called }: Proof): boolean {
    const said = { ...(this.#said as Said), called };
    const isNamed = called !== '';
    if (isNamed === isPlain(said.challenge)) return false;
    if (this.#selectSpelling(this.#secret as Uint8Array, proof, said)) return true;
    this.usedAcceptSecret = this.#acceptSecret !== undefined && this.#selectSpelling(this.#acceptSecret, proof, said);
    return this.usedAcceptSecret;
  }

  /** Continues the login with the spelling of `known` that produces `proof`. Returns false if there is none. */
  #selectSpelling(known: Uint8Array, proof: Uint8Array, said: Said): boolean {
    for (const secret of secretSpellings(known)) {
      if (!this.#crypto.equal(proof, callerProof(this.#crypto, secret, said))) continue;
      this.#secret = secret;
      return true;
    }
    return false;
  }

  /**
   * Ends the login, with the node's own proof: it names this node, even where another was meant. Without a secret it is zeros.
   */
  welcome(welcome: Omit<Welcome, 'proof'>, writer: FrameWriter): void {
    writer.begin(WLCM, 0);
    const from = writer.length;
    encodeWelcome(writer, { ...welcome, proof: NO_PROOF });
    if (this.#secret !== null && this.#said !== null) {
      const body = writer.buffer.subarray(from, writer.length);
      const said = { ...this.#said, called: welcome.address };
      body.set(calleeProof(this.#crypto, this.#secret, said, body), WELCOME_PROOF);
    }
    writer.end();
  }
}

export function wrongSecret(): KeyvalError {
  return new KeyvalError('KV_UNAUTHORIZED', 'the secret is wrong; check --secret-file (or the option secret)');
}

const utf8 = new TextDecoder();

/** The error in a FAIL body. */
export function decodeFail(body: Uint8Array): KeyvalError {
  if (body.length < FAIL_TEXT) return new KeyvalError('KV_BAD_FRAME', 'FAIL is cut short');
  const code = codeOfWire(readU16(body, FAIL_CODE));
  const text = utf8.decode(body.subarray(FAIL_TEXT));
  if (code !== 'KV_DEADLOCK') return new KeyvalError(code, text);
  const { message, cycle } = splitFailText(text);
  return new KeyvalError(code, message, { cycle });
}
