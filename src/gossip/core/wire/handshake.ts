/**
 * The handshake between gossip members, and the session keys derived from it (V3, V4). The initiator (caller) sends a
 * hello and the other side (callee) replies with a challenge. Both greetings have 64 bytes:
 *
 *     0xD6 · kind · highest version · incarnation u53 · nonce u53 · cookie u53 · 8 zeros · HMAC-SHA256 of all that
 *
 * Without a secret, the HMAC key is derived from the cluster name alone, which separates clusters but authenticates no
 * one. While the secret is being rotated, a member initiates with its own secret and replies with whichever of its two
 * secrets the initiator used.
 */
import { readU48 } from '../../../base/bytes.ts';
import { normalizeSecret } from '../../../base/secret.ts';
import type { GossipContext } from '../context.ts';
import { GOSSIP_FIRST_BYTE } from '../limits.ts';
import { concatBytes, decode, encode, list, struct, u8, u53, utf8 } from './fields.ts';
import { addressRuleText, isLoopbackAddress, isPrivateAddress } from './private-address.ts';

export const GREETING_BYTES = 64;
export const TAG_BYTES = 16;
/** The interval at which handshake cookies change. A cookie is valid in the period it was issued in and in the next. */
export const COOKIE_PERIOD_MS = 60_000;
/** The datagram types, stored in the second byte of a datagram. */
export const Kind = { hello: 1, challenge: 2, fromCaller: 3, fromCallee: 4 } as const;

const VERSION = 1;
const FIELD_BYTES = 24;
const SIGNED_BYTES = 32;

export interface Greeting {
  /** The sender's incarnation: the random ID of its current process. */
  readonly id: number;
  readonly nonce: number;
  readonly cookie: number;
}

export interface VerifiedGreeting extends Greeting {
  /** The secret that signed the greeting: 0 for this member's own, 1 for `acceptSecret`. */
  readonly secretIndex: number;
}

/** The keys derived from one secret. `root` is null if there is no secret. */
interface SecretKeys {
  readonly greeting: Uint8Array;
  readonly root: Uint8Array | null;
}

/** The encryption keys of one UDP link or TCP connection, one per direction. Null if no secret is configured. */
export type Keys = { readonly sending: Uint8Array; readonly receiving: Uint8Array } | null;

const GREETING = struct({ first: u8, kind: u8, version: u8, id: u53, nonce: u53, cookie: u53 });
const NUMBERS = list(u53, 8);

export class Handshake {
  readonly #context: GossipContext;
  readonly #secrets: readonly SecretKeys[];
  readonly #cookieKey = new Uint8Array(32);

  constructor(context: GossipContext) {
    const { secret, cluster } = context.settings;
    const { crypto, random } = context.ports;
    const { acceptSecret } = context.settings;
    this.#context = context;
    this.#secrets = (acceptSecret === undefined ? [secret] : [secret, acceptSecret]).map((one) => {
      const bare = one === null ? new Uint8Array(0) : normalizeSecret(one);
      return {
        greeting: crypto.hmac(bare, [utf8(`keyval gossip greetings ${cluster}`)]),
        root: one === null ? null : crypto.hmac(bare, [utf8(`keyval gossip links ${cluster}`)]),
      };
    });
    random.fill(this.#cookieKey);
  }

  isAllowedAddress(address: string): boolean {
    const { secret, isLoopbackOnly } = this.#context.settings;
    return secret !== null || (isLoopbackOnly ? isLoopbackAddress(address) : isPrivateAddress(address));
  }

  /** Returns true if traffic from this address is accepted. Otherwise counts and logs the rejection. */
  admitSender(from: string): boolean {
    if (this.isAllowedAddress(from)) return true;
    this.#context.recordRejection(`without a secret ${addressRuleText(this.#context.settings.isLoopbackOnly)}`, from);
    return false;
  }

  greeting(kind: number, nonce: number, cookie = 0, secretIndex = 0): Uint8Array {
    const { greeting: key } = this.#secrets[secretIndex] as SecretKeys;
    const { id, ports } = this.#context;
    const signed = new Uint8Array(SIGNED_BYTES);
    signed.set(encode(GREETING, { first: GOSSIP_FIRST_BYTE, kind, version: VERSION, id, nonce, cookie }));
    return concatBytes([signed, ports.crypto.hmac(key, [signed])]);
  }

  /** Parses and authenticates a handshake message. Returns null, and logs the reason, if it is invalid. */
  read(bytes: Uint8Array, kind: number, from: string): VerifiedGreeting | null {
    const { crypto } = this.#context.ports;
    const greeting = bytes.length === GREETING_BYTES ? decode(GREETING, bytes.subarray(0, FIELD_BYTES)) : null;
    if (greeting?.first !== GOSSIP_FIRST_BYTE || greeting.kind !== kind) {
      this.#context.recordRejection('these bytes are not gossip', from);
      return null;
    }
    const [signed, proof] = [bytes.subarray(0, SIGNED_BYTES), bytes.subarray(SIGNED_BYTES)];
    const secretIndex = this.#secrets.findIndex((keys) => crypto.equal(crypto.hmac(keys.greeting, [signed]), proof));
    if (secretIndex >= 0) return { ...greeting, secretIndex };
    this.#context.recordRejection('the sender has another cluster name or secret', from);
    return null;
  }

  /**
   * Computes the stateless cookie for a hello. The cookie covers the index of the secret that the initiator used, so
   * this member does not have to store it.
   */
  cookie({ id, nonce, secretIndex }: VerifiedGreeting, from: string, periodsAgo: number): number {
    const period = Math.floor(this.#context.nowMs / COOKIE_PERIOD_MS) - periodsAgo;
    return readU48(
      this.#context.ports.crypto.hmac(this.#cookieKey, [utf8(`${secretIndex} ${period} ${id} ${nonce} ${from}`)]),
      0,
    );
  }

  /** Returns the greeting for which this member issued the cookie in `header`, or null if it is forged or expired. */
  verifyCookie(header: Greeting, from: string): VerifiedGreeting | null {
    for (const secretIndex of this.#secrets.keys()) {
      const greeting = { ...header, secretIndex };
      if ([0, 1].some((periodsAgo) => this.cookie(greeting, from, periodsAgo) === header.cookie)) return greeting;
    }
    return null;
  }

  /** Derives the encryption keys for a session with the peer `id`. Returns null if no secret is configured. */
  keys({ id, nonce, cookie, secretIndex }: VerifiedGreeting, isCaller: boolean): Keys {
    const { root } = this.#secrets[secretIndex] as SecretKeys;
    if (root === null) return null;
    const { id: own, ports } = this.#context;
    const keyOf = (from: number, to: number, isFromCaller: boolean): Uint8Array =>
      ports.crypto.hmac(root, [encode(NUMBERS, [from, to, nonce, cookie, Number(isFromCaller)])]);
    return { sending: keyOf(own, id, isCaller), receiving: keyOf(id, own, !isCaller) };
  }

  seal(keys: Keys, counter: number, plain: Uint8Array): Uint8Array {
    return keys === null ? plain : this.#context.ports.cipher.seal(keys.sending, counter, plain);
  }

  open(keys: Keys, counter: number, sealed: Uint8Array): Uint8Array | null {
    if (keys === null) return sealed;
    const plain = sealed.length < TAG_BYTES ? null : this.#context.ports.cipher.open(keys.receiving, counter, sealed);
    return plain && plainView(plain);
  }
}

/**
 * Returns a plain `Uint8Array` view of the bytes. Decoders rely on `slice` to copy, but `Buffer.slice` shares memory.
 */
export function plainView(bytes: Uint8Array): Uint8Array {
  return bytes.constructor === Uint8Array ? bytes : new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
}
