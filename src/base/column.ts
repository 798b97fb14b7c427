/**
 * Growable arrays of numbers for data with one element per key. A column is divided into pages, so growing it allocates
 * and copies at most one page, however long it is. An element that was never set is 0.
 *
 * Each element type has its own accessors, because V8 compiles slower code for an access that sees both types.
 */
import { copyInto } from './arrays.ts';

const PAGE_BITS = 16;
export const PAGE_LENGTH: number = 1 << PAGE_BITS;
const PAGE_MASK = PAGE_LENGTH - 1;
const LENGTH_MIN = 4;
const NO_INTEGERS = new Int32Array(0);
const NO_FLOATS = new Float64Array(0);

/** Returns the smallest power of two that is greater than `index`, and at least 4. */
export function powerOfTwoAbove(index: number): number {
  return index < LENGTH_MIN ? LENGTH_MIN : 2 << (31 - Math.clz32(index));
}

class Column<Page extends Int32Array | Float64Array> {
  /** The memory of all pages. */
  bytes = 0;
  protected readonly pages: Page[];
  readonly #empty: Page;

  constructor(empty: Page) {
    this.pages = [empty];
    this.#empty = empty;
  }

  /** Returns the page of an element that has been set. By default, the element is at `index & (page.length - 1)`. */
  pageOf(index: number): Page {
    return this.pages[index >>> PAGE_BITS] as Page;
  }

  /** Releases the memory of the elements from index `length` on, which become 0. */
  truncate(length: number): void {
    const number = length >>> PAGE_BITS;
    const dropped = this.pages.splice(number);
    if (dropped[0] !== undefined) this.pages.push(dropped[0].slice(0, length & PAGE_MASK) as Page);
    this.bytes = this.pages.reduce((sum, page) => sum + page.byteLength, 0);
  }

  /** Extends the page of `index` up to the index `end` or to its full length, and returns it. */
  protected grow(index: number, end: number, type: new (length: number) => Page): Page {
    const number = index >>> PAGE_BITS;
    while (this.pages.length <= number) this.pages.push(this.#empty);
    const old = this.pages[number] as Page;
    const page = copyInto(new type(Math.min(PAGE_LENGTH, end - number * PAGE_LENGTH)), old);
    this.pages[number] = page;
    this.bytes += page.byteLength - old.byteLength;
    return page;
  }
}

export class IntColumn extends Column<Int32Array> {
  readonly #lengthFor: (index: number) => number;

  /** @param lengthFor Returns the length to which the column grows when it needs `index`. */
  constructor(lengthFor: (index: number) => number = powerOfTwoAbove) {
    super(NO_INTEGERS);
    this.#lengthFor = lengthFor;
  }

  /** Like `get`, but faster, for an element that has been set. */
  at(index: number): number {
    return (this.pages[index >>> PAGE_BITS] as Int32Array)[index & PAGE_MASK] as number;
  }

  /** Like `set`, but faster, for an element that has been set. */
  replace(index: number, value: number): void {
    (this.pages[index >>> PAGE_BITS] as Int32Array)[index & PAGE_MASK] = value;
  }

  get(index: number): number {
    const page = this.pages[index >>> PAGE_BITS] ?? NO_INTEGERS;
    return (index & PAGE_MASK) < page.length ? (page[index & PAGE_MASK] as number) : 0;
  }

  set(index: number, value: number): void {
    let page = this.pages[index >>> PAGE_BITS] ?? NO_INTEGERS;
    if ((index & PAGE_MASK) >= page.length) page = this.grow(index, this.#lengthFor(index), Int32Array);
    page[index & PAGE_MASK] = value;
  }
}

export class FloatColumn extends Column<Float64Array> {
  constructor() {
    super(NO_FLOATS);
  }

  get(index: number): number {
    const page = this.pages[index >>> PAGE_BITS] ?? NO_FLOATS;
    return (index & PAGE_MASK) < page.length ? (page[index & PAGE_MASK] as number) : 0;
  }

  set(index: number, value: number): void {
    let page = this.pages[index >>> PAGE_BITS] ?? NO_FLOATS;
    if ((index & PAGE_MASK) >= page.length) page = this.grow(index, powerOfTwoAbove(index), Float64Array);
    page[index & PAGE_MASK] = value;
  }
}
