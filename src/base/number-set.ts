/** A set of small non-negative integers, stored as a bitmap. It uses about a hundredth of the memory of a `Set`. */
import { copyInto } from './arrays.ts';

const BYTES_MIN = 32;

export class NumberSet {
  #bits: Uint8Array = new Uint8Array(BYTES_MIN);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  has(number: number): boolean {
    return (((this.#bits[number >> 3] ?? 0) >> (number & 7)) & 1) === 1;
  }

  add(number: number): void {
    if (this.has(number)) return;
    if (number >> 3 >= this.#bits.length) {
      this.#bits = copyInto(new Uint8Array(Math.max(this.#bits.length * 2, (number >> 3) + 1)), this.#bits);
    }
    this.#flip(number);
    this.#size += 1;
  }

  /** Removes a number. Returns false if it was not in the set. */
  delete(number: number): boolean {
    if (!this.has(number)) return false;
    this.#flip(number);
    this.#size -= 1;
    return true;
  }

  #flip(number: number): void {
    this.#bits[number >> 3] = (this.#bits[number >> 3] as number) ^ (1 << (number & 7));
  }
}
