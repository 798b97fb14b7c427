/** A hash, list, set or sorted set while a batch edits it. Unchanged elements stay in the bytes that were read (Y6). */
import {
  type CollectionType,
  compareElements,
  type Element,
  elementBytesOf,
  encodeElements,
  HEADER_BYTES,
  hasHashes,
  hashOfMember,
  headerOf,
  type Packed,
  type PackedIndex,
} from '../../base/packed.ts';
import type { PatchPart } from '../../protocol/patch-codec.ts';

/** An element that was added, or the index of an element in the base. */
type Row = Element | number;

/** The number of edits that may each walk the rows. More of them share a single pass. */
const WALKS_MAX = 16;
/** The length up to which comparing all members costs less than maintaining their hashes. */
const SHORT_LENGTH_MAX = 16;
/** The number of searches through the hashes that cost about as much as building a map of the members. */
const SEARCHES_MAX = 128;

export class Collection {
  readonly type: CollectionType;
  /** The value from which the edits started, or null for a new collection. */
  readonly base: Packed | null;
  /** The length of the packed value. */
  byteLength: number;
  /** The size of the elements that were added since the overlay last reset this count. */
  addedBytes = 0;
  /** Null while the rows are those of the base, so that reading a few elements takes no time for the others. */
  #ownRows: Row[] | null;
  /** The hash of each row's member, or null until a search needs them. The base's array must not be modified. */
  #hashes: readonly number[] | null = null;
  #rowsByMember: Map<string, Row> | null = null;
  #searches = 0;
  /** The scan positions of the base's members, or 0 where they are not known yet. */
  #positions: Int32Array | null = null;

  constructor(type: CollectionType, base: Packed | null = null) {
    this.type = type;
    this.base = base;
    this.byteLength = base?.bytes.length ?? HEADER_BYTES;
    this.#ownRows = base === null ? [] : null;
  }

  /** Returns a copy whose edits leave this collection unchanged. The copy takes over the aids for searches. */
  fork(): Collection {
    const copy = new Collection(this.type, this.base);
    copy.byteLength = this.byteLength;
    copy.#ownRows = this.#ownRows?.slice() ?? null;
    copy.#searches = this.#searches;
    copy.#hashes = this.#hashes;
    copy.#rowsByMember = this.#rowsByMember;
    this.#hashes = null;
    this.#rowsByMember = null;
    return copy;
  }

  get length(): number {
    return (this.#ownRows ?? (this.base as Packed)).length;
  }

  get #rows(): Row[] {
    this.#ownRows ??= indexesBelow(this.length);
    return this.#ownRows;
  }

  #setRows(rows: Row[]): void {
    this.#ownRows = rows;
    this.#hashes = null;
  }

  #rowAt(index: number): Row {
    return this.#ownRows === null ? index : (this.#ownRows[index] as Row);
  }

  /** Converts the rows from `start` up to `end`, neither of which may be negative. */
  #mapRows<T>(start: number, end: number, convert: (row: Row) => T): T[] {
    const converted: T[] = [];
    for (let index = start; index < Math.min(end, this.length); index += 1) converted.push(convert(this.#rowAt(index)));
    return converted;
  }

  memberAt(index: number): string {
    return this.#memberOf(this.#rowAt(index));
  }

  scoreAt(index: number): number {
    const row = this.#rowAt(index);
    return typeof row === 'number' ? (this.base as Packed).scoreAt(row) : (row.score as number);
  }

  elementAt(index: number): Element {
    return this.#elementOf(this.#rowAt(index));
  }

  bytesAt(index: number): number {
    return this.#bytesOf(this.#rowAt(index));
  }

  /** Compares a member without decoding it. */
  hasMemberAt(index: number, member: string): boolean {
    const row = this.#rowAt(index);
    return typeof row === 'number' ? (this.base as Packed).hasMemberAt(row, member) : row.member === member;
  }

  members(start: number = 0, end: number = this.length): string[] {
    return this.#mapRows(start, end, (row) => this.#memberOf(row));
  }

  /** Returns each member's position in a scan. A script that reads all pages computes them only once. */
  positions(): number[] {
    this.#positions ??= new Int32Array(this.base?.length ?? 0);
    const known = this.#positions;
    return this.#rows.map((row) => {
      if (typeof row !== 'number') return positionOf(row.member);
      known[row] ||= positionOf(this.#memberOf(row));
      return known[row];
    });
  }

  elements(start: number = 0, end: number = this.length): Element[] {
    return this.#mapRows(start, end, (row) => this.#elementOf(row));
  }

  /** Finds a member of a hash, set or sorted set. */
  get(member: string): Element | undefined {
    const row = this.#find(member);
    return row === undefined ? undefined : this.#elementOf(row);
  }

  has(member: string): boolean {
    return this.#find(member) !== undefined;
  }

  /** Returns the first index for which `isBefore` is false, by binary search. */
  search(isBefore: (index: number) => boolean): number {
    let [low, high] = [0, this.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (isBefore(middle)) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Returns the index that an element has, or would have, in a set or sorted set. */
  rankOf(element: Element): number {
    return this.search((index) => this.#precedes(index, element));
  }

  #precedes(index: number, { member, score = 0 }: Element): boolean {
    const own = this.type === 'zset' ? this.scoreAt(index) : score;
    if (own !== score) return own < score;
    const row = this.#rowAt(index);
    return typeof row === 'number' ? (this.base as Packed).precedes(row, member) : row.member < member;
  }

  /** Replaces `count` elements from `start` on. The caller must preserve the type's order and uniqueness. */
  splice(start: number, count: number, added: readonly Element[] = []): void {
    const rows = this.#rows;
    for (const row of rows.slice(start, start + count)) this.#onRemoved(row);
    for (const row of added) this.#onAdded(row);
    if (added.length > WALKS_MAX) return this.#setRows(rows.slice(0, start).concat(added, rows.slice(start + count)));
    rows.splice(start, count, ...added);
    if (this.#hashes === null) return;
    const hashes = this.#hashes === this.base?.hashes ? this.#hashes.slice() : (this.#hashes as number[]);
    hashes.splice(start, count, ...added.map(({ member }) => hashOfMember(member)));
    this.#hashes = hashes;
  }

  /** Removes the elements at different indexes. */
  removeAt(indexes: readonly number[]): void {
    if (indexes.length === 1) return this.splice(indexes[0] as number, 1);
    const rows: (Row | null)[] = this.#rows;
    for (const index of indexes) {
      this.#onRemoved(rows[index] as Row);
      rows[index] = null;
    }
    this.#setRows(rows.filter((row) => row !== null));
  }

  /** Removes members from a hash, set or sorted set, and returns how many existed. */
  remove(members: readonly string[]): number {
    if (this.type === 'set' && members.length === 1) {
      const index = this.#indexInSet(members[0] as string);
      if (index >= 0) this.removeAt([index]);
      return Number(index >= 0);
    }
    if (this.type === 'set' && 4 * members.length > this.length) {
      // One pass costs less than this many binary searches.
      const named = new Set(members);
      const indexes = indexesBelow(this.length).filter((index) => named.has(this.memberAt(index)));
      this.removeAt(indexes);
      return indexes.length;
    }
    const rows = members.map((member) => this.#find(member)).filter((row) => row !== undefined);
    const removed = new Map(rows.map((row) => [row, null]));
    this.#replaceRows(removed);
    return removed.size;
  }

  /**
   * Adds or replaces elements of a hash, set or sorted set, and returns how many are new. A member's last one counts.
   */
  put(elements: readonly Element[]): number {
    const { length, type } = this;
    if (type === 'set' && elements.length > WALKS_MAX) return this.#merge(elements) - length;
    const latest = new Map<string, Element>();
    for (const one of elements) latest.set(one.member, Object.is(one.score, -0) ? { ...one, score: 0 } : one);
    const replaced = new Map<Row, Element | null>();
    const added: Element[] = [];
    for (const element of latest.values()) {
      const row = this.#find(element.member);
      if (row === undefined || type === 'zset') added.push(element);
      if (row !== undefined && type !== 'set') replaced.set(row, type === 'hash' ? element : null);
    }
    this.#replaceRows(replaced);
    if (type === 'hash') this.splice(length, 0, added);
    else if (added.length > WALKS_MAX) this.#merge(added);
    else for (const element of added) this.splice(this.rankOf(element), 0, [element]);
    return this.length - length;
  }

  /** Returns the parts of the packed value in order (Y7). */
  pieces(): PatchPart[] {
    const { type, base } = this;
    const rows = this.#rows;
    if (base === null) return [encodeElements(type, rows as Element[], headerOf(type))];
    const pieces: PatchPart[] = rows[0] === 0 ? [] : [{ start: 0, end: HEADER_BYTES }];
    for (let from = 0, to = 1; from < rows.length; from = to++) {
      const first = rows[from];
      if (typeof first === 'number') {
        while (to < rows.length && rows[to] === first + to - from) to += 1;
        const start = pieces.length === 0 ? 0 : (base.offsets[first] as number);
        pieces.push({ start, end: base.offsets[first + to - from] as number });
      } else {
        while (to < rows.length && typeof rows[to] === 'object') to += 1;
        pieces.push(encodeElements(type, rows.slice(from, to) as Element[]));
      }
    }
    return pieces;
  }

  /** Builds the packed value. */
  toBytes(): Buffer {
    const old = this.base?.bytes as Uint8Array;
    const parts = this.pieces().map((one) => (one instanceof Uint8Array ? one : old.subarray(one.start, one.end)));
    return Buffer.concat(parts);
  }

  /** Returns the index of the packed value, without building, parsing or checking it. */
  toIndex(): PackedIndex {
    const rows = this.#rows;
    const offsets = new Array<number>(rows.length + 1);
    let offset = HEADER_BYTES;
    for (let index = 0; index < rows.length; index += 1) {
      offsets[index] = offset;
      offset += this.#bytesOf(rows[index] as Row);
    }
    offsets[rows.length] = offset;
    // The copy is safe from later edits.
    return { offsets, hashes: hasHashes(this.type) ? this.#currentHashes().slice() : [] };
  }

  #currentHashes(): readonly number[] {
    if (this.#ownRows === null) this.#hashes = (this.base as Packed).hashes;
    this.#hashes ??= this.#rows.map((row) =>
      typeof row === 'number' ? ((this.base as Packed).hashes[row] as number) : hashOfMember(row.member),
    );
    return this.#hashes;
  }

  #indexInSet(member: string): number {
    const index = this.rankOf({ member });
    return index < this.length && this.hasMemberAt(index, member) ? index : -1;
  }

  #find(member: string): Row | undefined {
    if (this.type === 'set') {
      const index = this.#indexInSet(member);
      return index < 0 ? undefined : this.#rowAt(index);
    }
    if (this.length <= SHORT_LENGTH_MAX) return this.#rows.find((_, index) => this.hasMemberAt(index, member));
    if (++this.#searches <= SEARCHES_MAX) {
      const index = this.#currentHashes().indexOf(hashOfMember(member));
      if (index < 0) return undefined;
      if (this.hasMemberAt(index, member)) return this.#rowAt(index);
      // A client can make all hashes collide, so that each search would compare every member.
      this.#searches = SEARCHES_MAX;
    }
    if (this.#rowsByMember === null) {
      this.#hashes = null;
      this.#rowsByMember = new Map();
      for (const row of this.#rows) this.#rowsByMember.set(this.#memberOf(row), row);
    }
    return this.#rowsByMember.get(member);
  }

  /** Inserts elements in their order, except for members that a set already has. Returns the new length. */
  #merge(elements: readonly Element[]): number {
    const rows: Row[] = [];
    let next = 0;
    elements.toSorted(compareElements).forEach((element, at, sorted) => {
      for (; next < this.length && this.#precedes(next, element); next += 1) rows.push(this.#rowAt(next));
      const { member } = element;
      if (member === sorted[at + 1]?.member || (next < this.length && this.hasMemberAt(next, member))) return;
      rows.push(element);
      this.#onAdded(element);
    });
    this.#setRows(rows.concat(this.#rows.slice(next)));
    return this.length;
  }

  /** Replaces rows, or removes those whose replacement is null. */
  #replaceRows(replaced: ReadonlyMap<Row, Element | null>): void {
    // Updating this much of the map would cost more than building it again.
    if (4 * replaced.size > this.length) this.#rowsByMember = null;
    if (replaced.size <= WALKS_MAX) {
      for (const [row, next] of replaced) this.splice(this.#rows.indexOf(row), 1, next === null ? [] : [next]);
      return;
    }
    const rows: Row[] = [];
    for (const row of this.#rows) {
      const next = replaced.get(row);
      if (next !== undefined) this.#onRemoved(row);
      if (next) this.#onAdded(next);
      if (next !== null) rows.push(next ?? row);
    }
    this.#setRows(rows);
  }

  #onAdded(element: Element): void {
    const bytes = elementBytesOf(this.type, element);
    this.byteLength += bytes;
    this.addedBytes += bytes;
    this.#rowsByMember?.set(element.member, element);
  }

  #onRemoved(row: Row): void {
    this.byteLength -= this.#bytesOf(row);
    this.#rowsByMember?.delete(this.#memberOf(row));
  }

  #bytesOf(row: Row): number {
    if (typeof row !== 'number') return elementBytesOf(this.type, row);
    const { offsets } = this.base as Packed;
    return (offsets[row + 1] as number) - (offsets[row] as number);
  }

  #memberOf(row: Row): string {
    return typeof row === 'number' ? (this.base as Packed).memberAt(row) : row.member;
  }

  #elementOf(row: Row): Element {
    return typeof row === 'number' ? (this.base as Packed).elementAt(row) : row;
  }
}

/** Returns a member's position in a scan, which is positive and the same on every node (Y10). */
function positionOf(member: string): number {
  let hash = 0x811c_9dc5;
  for (let at = 0; at < member.length; at += 1) hash = Math.imul(hash ^ member.charCodeAt(at), 0x0100_0193);
  return (hash >>> 2) + 1;
}

export function indexesBelow(length: number): number[] {
  const indexes = new Array<number>(length);
  for (let index = 0; index < length; index += 1) indexes[index] = index;
  return indexes;
}
