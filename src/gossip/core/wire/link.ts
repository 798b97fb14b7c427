/**
 * A link is a UDP session with one peer, established by a handshake. It holds the peer's address, the encryption keys
 * and a sliding window of received counters for replay protection (V4).
 */
import type { Greeting, Keys } from './handshake.ts';

const WINDOW = 1024;

export class Link {
  /** The peer's incarnation: the random ID of its current process. */
  readonly id: number;
  readonly nonce: number;
  readonly cookie: number;
  readonly address: string;
  readonly isCaller: boolean;
  readonly keys: Keys;
  /** The counter of the last datagram sent on this link. */
  counter = 0;
  /** The monotonic time at which the link was created or last received a datagram. */
  lastReceivedMs = 0;
  /** True once a datagram has arrived on this link, which proves that the peer has its end of the link. */
  isConfirmed = false;
  #highest = 0;
  /** The replay window. Bit n is set if the counter `#highest - n` has been received. */
  #seen = 1n;

  constructor({ id, nonce, cookie }: Greeting, address: string, isCaller: boolean, keys: Keys) {
    this.id = id;
    this.nonce = nonce;
    this.cookie = cookie;
    this.address = address;
    this.isCaller = isCaller;
    this.keys = keys;
  }

  /**
   * Records the counter of an authenticated datagram. Returns false if it is a duplicate or older than the replay
   * window.
   */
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
