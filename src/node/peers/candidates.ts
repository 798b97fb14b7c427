/** A bounded set of the addresses that `--join` discovery has found, each of which may belong to a node. */
import { formatAddress } from '../../base/address.ts';
import type { Address } from '../../base/ports.ts';

export const CANDIDATES_MAX = 256;

export interface Candidate {
  readonly text: string;
  readonly address: Address;
  /** The last discovery round that returned this address. */
  round: number;
  /** The address that the node there advertised when it was last probed, or '' if no probe has succeeded. */
  name: string;
}

export class Candidates {
  readonly #byText = new Map<string, Candidate>();
  /** True if an address was dropped because the set was full. */
  isOverfull = false;

  /**
   * Adds an address, or updates its round if it is already known. If the set is full, the address that was seen longest
   * ago is evicted.
   */
  add(address: Address, round: number): void {
    const text = formatAddress(address);
    const known = this.#byText.get(text);
    if (known !== undefined) {
      known.round = round;
      return;
    }
    if (this.#byText.size >= CANDIDATES_MAX && !this.#evictOldest(round)) {
      this.isOverfull = true;
      return;
    }
    this.#byText.set(text, { text, address, round, name: '' });
  }

  #evictOldest(round: number): boolean {
    let oldest: Candidate | null = null;
    for (const one of this.#byText.values()) if (oldest === null || one.round < oldest.round) oldest = one;
    if (oldest === null || oldest.round >= round) return false;
    return this.#byText.delete(oldest.text);
  }

  get all(): Candidate[] {
    return [...this.#byText.values()];
  }
}
