/** The datagrams that follow one handshake: where they go, their keys, and which counters have been seen (V4). */
import type { Greeting, Keys } from './handshake.ts';

const WINDOW = 1024;

export class Link {
  /** The other side's incarnation. */
  readonly id: number;
  readonly nonce: number;
  readonly cookie: number;
  readonly address: string;
  readonly isCaller: boolean;
  readonly keys: Keys;
  /** Of the last datagram sent. */
  counter = 0;
  /** When the link was made, or last brought something. */
  heardMs = 0;
  /** The other side is known to have it. */
  isConfirmed = false;
  #highest = 0;
  /** Bit n: the counter n below the highest has come. */
  #seen = 1n;

  constructor({ id, nonce, cookie }: Greeting, address: string, isCaller: boolean, keys: Keys) {
    this.id = id;
    this.nonce = nonce;
    this.cookie = cookie;
    this.address = address;
    this.isCaller = isCaller;
    this.keys = keys;
  }

  /** Notes the counter of a genuine datagram. False: it has come before, or is too old to tell. */
  admit(counter: number): boolean {
    const ahead = counter - this.#highest;
    if (ahead > 0) {
      this.#seen = ahead < WINDOW ? BigInt.asUintN(WINDOW, (this.#seen << BigInt(ahead)) | 1n) : 1n;
      this.#highest = counter;
      return true;
    }
    if (-ahead >= WINDOW) return false;
    const before = this.#seen;
    this.#seen |= 1n << BigInt(-ahead);
    return this.#seen !== before;
  }
}
