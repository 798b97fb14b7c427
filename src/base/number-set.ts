/** A set of small non-negative integers, stored as a bitmap. It uses about a hundredth of the memory of a `Set`. */
import { copyInto } from './arrays.ts';
import { powerOfTwoAbove } from './column.ts';

export class NumberSet {
  #words: Int32Array = new Int32Array(0);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get bytes(): number {
    return this.#words.byteLength;
  }

  has(number: number): boolean {
    return number >>> 5 < this.#words.length && ((this.#words[number >>> 5] as number) & (1 << number)) !== 0;
  }

  add(number: number): void {
    const word = number >>> 5;
    if (word >= this.#words.length) this.#words = copyInto(new Int32Array(powerOfTwoAbove(word)), this.#words);
    const bits = this.#words[word] as number;
    this.#words[word] = bits | (1 << number);
    this.#size += (~bits >> number) & 1;
  }

  /** Removes a number. Returns false if it was not in the set. */
  delete(number: number): boolean {
    if (!this.has(number)) return false;
    this.#words[number >>> 5] = (this.#words[number >>> 5] as number) ^ (1 << number);
    this.#size -= 1;
    return true;
  }

  /** Returns the numbers in ascending order. */
  toArray(): Int32Array {
    const numbers = new Int32Array(this.#size);
    for (let word = 0, count = 0; count < numbers.length; word += 1)
      for (let bits = this.#words[word] as number; bits !== 0; bits &= bits - 1)
        numbers[count++] = 32 * word + 31 - Math.clz32(bits & -bits);
    return numbers;
  }
}
