/**
 * Stores one list of lock requests per session, in insertion order. The lock table has one instance for granted
 * requests and one for waiting requests. A session with many requests also gets an index by sequence number, which is
 * built on first use.
 */
import { LinkedLists } from './linked-lists.ts';

const NONE = -1;
/** A session with at most this many requests is scanned instead of indexed. An index is dropped at half this number. */
export const INDEXED_MIN = 64;
/** The approximate memory used by one index entry. */
const BYTES_PER_REQUEST = 40;

export class SessionLists {
  readonly #requests: LinkedLists = new LinkedLists();
  readonly #counts: number[] = [];
  /**
   * For each attachment, a map from sequence number to request. Null if two requests share a sequence number, in which
   * case the list is scanned to find the older one.
   */
  readonly #indexes: Map<number, Map<number, number> | null> = new Map();
  readonly #sequenceOf: (request: number) => number;
  #size = 0;

  /**
   * `sequenceOf` returns a request's sequence number. The number of a listed request may change only between calls of
   * `removeFromIndex` and `addToIndex`.
   */
  constructor(sequenceOf: (request: number) => number) {
    this.#sequenceOf = sequenceOf;
  }

  get size(): number {
    return this.#size;
  }

  /** The approximate memory used by the indexes, in bytes. */
  get bytes(): number {
    if (this.#indexes.size === 0) return 0;
    let bytes = 0;
    for (const index of this.#indexes.values()) bytes += (index?.size ?? 0) * BYTES_PER_REQUEST;
    return bytes;
  }

  /** Returns a session's oldest request, or -1 if it has none. */
  first(attachment: number): number {
    return this.#requests.first(attachment);
  }

  after(request: number): number {
    return this.#requests.after(request);
  }

  count(attachment: number): number {
    return this.#counts[attachment] ?? 0;
  }

  /**
   * Returns a session's oldest request with the given sequence number, or -1 if there is none. The head of the list is
   * checked first, so that releasing all requests in order does not build an index.
   */
  find(attachment: number, sequence: number): number {
    const first = this.#indexes.has(attachment) ? NONE : this.first(attachment);
    if (first !== NONE && this.#sequenceOf(first) === sequence) return first;
    const index = this.indexOf(attachment);
    return index === null ? this.#scanFrom(this.first(attachment), sequence) : (index.get(sequence) ?? NONE);
  }

  /**
   * Returns the next request after `request` with the same sequence number, or -1 if there is none. Duplicates are
   * possible because sequence numbers wrap around at 2³².
   */
  findAfter(attachment: number, request: number, sequence: number): number {
    return this.indexOf(attachment) === null ? this.#scanFrom(this.after(request), sequence) : NONE;
  }

  #scanFrom(first: number, sequence: number): number {
    let request = first;
    while (request !== NONE && this.#sequenceOf(request) !== sequence) request = this.after(request);
    return request;
  }

  /**
   * Returns a session's index by sequence number, building it if necessary. Returns null if the list must be scanned
   * instead, because it is short or contains duplicate sequence numbers.
   */
  indexOf(attachment: number): Map<number, number> | null {
    if (this.count(attachment) <= INDEXED_MIN) return null;
    const known = this.#indexes.get(attachment);
    return known === undefined ? this.#makeIndex(attachment) : known;
  }

  #makeIndex(attachment: number): Map<number, number> | null {
    this.#indexes.set(attachment, new Map());
    for (let request = this.first(attachment); request !== NONE; request = this.after(request))
      this.addToIndex(attachment, request);
    return this.#indexes.get(attachment) ?? null;
  }

  append(attachment: number, request: number): void {
    this.#requests.append(attachment, request);
    this.#counts[attachment] = this.count(attachment) + 1;
    this.#size += 1;
    this.addToIndex(attachment, request);
  }

  remove(attachment: number, request: number): void {
    this.removeFromIndex(attachment, request);
    this.#requests.remove(attachment, request);
    this.#counts[attachment] = this.count(attachment) - 1;
    this.#size -= 1;
    if (this.#indexes.size > 0 && this.count(attachment) <= INDEXED_MIN / 2) this.#indexes.delete(attachment);
  }

  /** Adds a request to the session's index by sequence number, if the session has an index. */
  addToIndex(attachment: number, request: number): void {
    const index = this.#indexes.size === 0 ? undefined : this.#indexes.get(attachment);
    if (index === undefined || index === null) return;
    const sequence = this.#sequenceOf(request);
    if (index.has(sequence)) this.#indexes.set(attachment, null);
    else index.set(sequence, request);
  }

  /** Removes a request from the session's index, before the request is removed or its sequence number changes. */
  removeFromIndex(attachment: number, request: number): void {
    if (this.#indexes.size > 0) this.#indexes.get(attachment)?.delete(this.#sequenceOf(request));
  }
}
