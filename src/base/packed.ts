/**
 * The frozen format in which one value holds a Redis collection (Y1, Y2). Strings here have one byte in each character.
 *
 * A value is the mark, the format byte, the type byte and at least one element. An element is a member, followed by a
 * value in a hash, or by a little-endian double in a sorted set. Members and values have their length as a prefix, in
 * the shortest LEB128 form. In the type `string`, the bytes of the string follow the header directly (Y3).
 */
import { compareBytes } from './byte-order.ts';
import { hashView, viewOf } from './bytes.ts';

export type CollectionType = 'hash' | 'list' | 'set' | 'zset';
export type ValueType = 'string' | CollectionType;

export interface Element {
  /** The field of a hash, the item of a list, or the member of a set or sorted set. */
  readonly member: string;
  /** The value of a hash's field. Other types have none. */
  readonly value?: string;
  /** The score of a sorted set's member. It is never NaN, and -0 is stored as 0. */
  readonly score?: number;
}

/** What parsing a collection yields. It refers to no bytes, so it serves every copy of the value, and never changes. */
export interface PackedIndex {
  /** The offset of each element, followed by the length of the value. */
  readonly offsets: readonly number[];
  /** The `hashOfMember` of each element of a hash or sorted set. Other types have none. */
  readonly hashes: readonly number[];
}

const MARK = '\xff\x03\xf7\x54\x6c\x3f\x84\x61\x34\xed\x1b\x4d';
/** A value that starts with any other byte is an ordinary string. */
export const MARK_START: number = MARK.charCodeAt(0);
const FORMAT = 1;
/** The value types, indexed by their type byte. */
const TYPES: readonly ValueType[] = ['string', 'hash', 'list', 'set', 'zset'];
const SCORE_BYTES = 8;
/** The largest text, including its length prefix, that is decoded in a loop. A call to Buffer would be slower. */
const SHORT_TEXT_BYTES = 4;
const PROBES_MAX = 8;
export const HEADER_BYTES = 14;
export const COLLECTION_BYTES_MAX: number = 1024 * 1024;

const scoreBytes: Uint8Array = new Uint8Array(SCORE_BYTES);
const scoreView: DataView = viewOf(scoreBytes);
const memberBytes: Uint8Array = new Uint8Array(1024);
const memberView: DataView = viewOf(memberBytes);

/** Reports a value that has the mark but is invalid. Its message is the reason, such as "it has no elements". */
export class PackedError extends Error {}

export function headerOf(type: ValueType): string {
  return MARK + String.fromCharCode(FORMAT, TYPES.indexOf(type));
}

export function hasMark(value: string): boolean {
  return value.length >= MARK.length && value.charCodeAt(0) === MARK_START && value.startsWith(MARK);
}

function byteAt(value: string | Uint8Array, at: number): number {
  return typeof value === 'string' ? value.charCodeAt(at) : (value[at] as number);
}

/**
 * Returns the type of a value from its first `HEADER_BYTES`, or null if it has no mark and is thus an ordinary string.
 * @throws PackedError if the format or the type is unknown.
 */
export function packedTypeOf(value: string | Uint8Array): ValueType | null {
  for (let at = 0; at < MARK.length; at += 1) if (byteAt(value, at) !== MARK.charCodeAt(at)) return null;
  const type = TYPES[byteAt(value, MARK.length + 1)];
  if (byteAt(value, MARK.length) !== FORMAT || type === undefined) throw new PackedError('its format is unknown');
  return type;
}

/** Returns the value that stores a Redis string (Y3). */
export function wrapString(text: string): string {
  return hasMark(text) ? headerOf('string') + text : text;
}

/** Compares elements of a set or sorted set. */
export function compareElements({ member, score = 0 }: Element, other: Element): number {
  if (score !== (other.score ?? 0)) return score < (other.score ?? 0) ? -1 : 1;
  return member < other.member ? -1 : Number(member > other.member);
}

function prefixBytesOf(length: number): number {
  return length < 0x80 ? 1 : Math.ceil((32 - Math.clz32(length)) / 7);
}

export function elementBytesOf(type: CollectionType, { member, value = '' }: Element): number {
  const bytes = prefixBytesOf(member.length) + member.length;
  if (type === 'hash') return bytes + prefixBytesOf(value.length) + value.length;
  return type === 'zset' ? bytes + SCORE_BYTES : bytes;
}

function writeLatin1(target: Uint8Array, start: number, text: string): number {
  for (let at = 0; at < text.length; at += 1) target[start + at] = text.charCodeAt(at);
  return start + text.length;
}

function writeScore(target: Uint8Array, at: number, score: number): number {
  scoreView.setFloat64(0, score + 0, true);
  target.set(scoreBytes, at);
  return at + SCORE_BYTES;
}

function writeText(target: Uint8Array, start: number, text: string): number {
  let [at, rest] = [start, text.length];
  for (; rest >= 0x80; rest >>>= 7) target[at++] = rest | 0x80;
  target[at++] = rest;
  return writeLatin1(target, at, text);
}

/** Returns true for the types whose order does not allow a binary search for a member. */
export function hasHashes(type: CollectionType): boolean {
  return type === 'hash' || type === 'zset';
}

/** Hashes a text with its length prefix. The result is a small integer, which V8 stores without boxing. */
function hashOfText(view: DataView, start: number, end: number): number {
  return hashView(view, start, end) >>> 2;
}

/** Returns the hash that a member has in a `PackedIndex`. A client can choose members whose hashes collide. */
export function hashOfMember(member: string): number {
  const size = prefixBytesOf(member.length) + member.length;
  const bytes = size <= memberBytes.length ? memberBytes : new Uint8Array(size);
  return hashOfText(bytes === memberBytes ? memberView : viewOf(bytes), 0, writeText(bytes, 0, member));
}

/** Encodes elements in the given order, after `header`. */
export function encodeElements(type: CollectionType, elements: readonly Element[], header: string = ''): Uint8Array {
  const bytes = new Uint8Array(elements.reduce((sum, one) => sum + elementBytesOf(type, one), header.length));
  let at = writeLatin1(bytes, 0, header);
  for (const { member, value = '', score = 0 } of elements) {
    at = writeText(bytes, at, member);
    if (type === 'hash') at = writeText(bytes, at, value);
    else if (type === 'zset') at = writeScore(bytes, at, score);
  }
  return bytes;
}

/**
 * Returns the canonical value for elements in any order. Except in a list, a repeated member replaces the earlier one.
 * The caller must pass at least one element, and compare the result's length with `COLLECTION_BYTES_MAX`.
 */
export function pack(type: CollectionType, elements: readonly Element[]): Uint8Array {
  if (type === 'list') return encodeElements(type, elements, headerOf(type));
  const latest = new Map(elements.map((one) => [one.member, type === 'set' ? { member: one.member } : one]));
  const unique = [...latest.values()];
  return encodeElements(type, type === 'hash' ? unique : unique.sort(compareElements), headerOf(type));
}

/** Returns the offset after the length prefix at `at`. */
function textStart(bytes: Uint8Array, at: number): number {
  if ((bytes[at] as number) < 0x80) return at + 1;
  return (bytes[at + 1] as number) < 0x80 ? at + 2 : at + 3;
}

/** Returns the offset after the text whose prefix is at `at`. It is beyond the end if the prefix is invalid. */
function textEnd(bytes: Uint8Array, at: number): number {
  const first = bytes[at] ?? 0;
  if (first < 0x80) return at + 1 + first;
  const second = bytes[at + 1] ?? 0;
  const length = (first & 0x7f) | ((second & 0x7f) << 7) | (second < 0x80 ? 0 : (bytes[at + 2] ?? 0) << 14);
  const start = textStart(bytes, at);
  return start - at === prefixBytesOf(length) ? start + length : bytes.length + 1;
}

/** Decodes `bytes[start, end)` as Latin-1 without using Buffer, which the dashboard lacks. */
function portableLatin1Of(bytes: Uint8Array, start: number, end: number): string {
  return Array.from(bytes.subarray(start, end), (byte) => String.fromCharCode(byte)).join('');
}

/** The working memory of the search for repeated members. */
let table: Int32Array = new Int32Array(0);

/** A checked collection value. It decodes only the elements that are requested. */
export class Packed implements PackedIndex {
  readonly type: CollectionType;
  readonly bytes: Uint8Array;
  readonly offsets: readonly number[];
  readonly hashes: readonly number[];
  readonly #view: DataView;
  readonly #decode: typeof portableLatin1Of;

  /**
   * Indexes a value for which `packedTypeOf` has returned `type`. The bytes must not change afterwards. With the
   * `index` of an equal value, it neither parses nor checks them.
   * @throws PackedError unless the value is canonical.
   */
  constructor(
    type: CollectionType,
    value: Uint8Array,
    decode: typeof portableLatin1Of = portableLatin1Of,
    index?: PackedIndex,
  ) {
    if (value.length > COLLECTION_BYTES_MAX) throw new PackedError(`it exceeds ${COLLECTION_BYTES_MAX} bytes`);
    if (value.length <= HEADER_BYTES) throw new PackedError('it has no elements');
    this.type = type;
    this.bytes = value;
    this.#decode = decode;
    this.#view = viewOf(value);
    this.offsets = index?.offsets ?? this.#findOffsets();
    if (index === undefined && (type === 'set' || type === 'zset')) this.#checkOrder();
    this.hashes = index?.hashes ?? (hasHashes(type) ? this.#hashUniqueMembers() : []);
  }

  get length(): number {
    return this.offsets.length - 1;
  }

  memberAt(index: number): string {
    return this.#textAt(this.offsets[index] as number);
  }

  scoreAt(index: number): number {
    return this.#view.getFloat64((this.offsets[index + 1] as number) - SCORE_BYTES, true);
  }

  elementAt(index: number): Element {
    const member = this.memberAt(index);
    if (this.type === 'hash')
      return { member, value: this.#textAt(textEnd(this.bytes, this.offsets[index] as number)) };
    return this.type === 'zset' ? { member, score: this.scoreAt(index) } : { member };
  }

  hasMemberAt(index: number, member: string): boolean {
    const { bytes } = this;
    const offset = this.offsets[index] as number;
    const start = textStart(bytes, offset);
    if (textEnd(bytes, offset) - start !== member.length) return false;
    // Members often share a prefix.
    for (let at = member.length - 1; at >= 0; at -= 1) if (bytes[start + at] !== member.charCodeAt(at)) return false;
    return true;
  }

  /** Returns true if the member at an index sorts before `member`, without decoding it. */
  precedes(index: number, member: string): boolean {
    const { bytes } = this;
    const offset = this.offsets[index] as number;
    const start = textStart(bytes, offset);
    const length = textEnd(bytes, offset) - start;
    for (let at = 0; at < length && at < member.length; at += 1) {
      const difference = (bytes[start + at] as number) - member.charCodeAt(at);
      if (difference !== 0) return difference < 0;
    }
    return length < member.length;
  }

  #textAt(at: number): string {
    const { bytes } = this;
    const end = textEnd(bytes, at);
    if (end - at > SHORT_TEXT_BYTES) return this.#decode(bytes, textStart(bytes, at), end);
    let text = '';
    for (let next = at + 1; next < end; next += 1) text += String.fromCharCode(bytes[next] as number);
    return text;
  }

  #findOffsets(): number[] {
    const { bytes, type } = this;
    const offsets = [HEADER_BYTES];
    for (let at = HEADER_BYTES; at < bytes.length; offsets.push(at)) {
      at = textEnd(bytes, at);
      if (type === 'hash') at = textEnd(bytes, at);
      else if (type === 'zset') at += SCORE_BYTES;
      if (at > bytes.length) throw new PackedError('an element has an invalid length');
    }
    return offsets;
  }

  #checkOrder(): void {
    let previous = Number.NaN;
    for (let index = 0; index < this.length; index += 1) {
      const score = this.type === 'zset' ? this.scoreAt(index) : 0;
      if (Number.isNaN(score) || Object.is(score, -0)) throw new PackedError('a score is invalid');
      if (score < previous || (score === previous && this.#compareMembers(index - 1, index) >= 0))
        throw new PackedError('its members are repeated or out of order');
      previous = score;
    }
  }

  #compareMembers(one: number, other: number): number {
    const { bytes, offsets } = this;
    const view = this.#view;
    let a = textStart(bytes, offsets[one] as number);
    let b = textStart(bytes, offsets[other] as number);
    const aEnd = textEnd(bytes, offsets[one] as number);
    const bEnd = textEnd(bytes, offsets[other] as number);
    for (; a + 4 <= aEnd && b + 4 <= bEnd && view.getInt32(a, true) === view.getInt32(b, true); a += 4) b += 4;
    return compareBytes(bytes, a, aEnd, bytes, b, bEnd);
  }

  /**
   * Returns the hashes of the members. A member whose hash finds no free slot nearby is decoded and added to a Set
   * instead, so that even crafted collisions take linear time.
   * @throws PackedError if a member is repeated.
   */
  #hashUniqueMembers(): number[] {
    const { bytes, offsets, length } = this;
    const hashes = new Array<number>(length);
    const slots = 2 << (32 - Math.clz32(length));
    if (table.length < 2 * slots) table = new Int32Array(2 * slots);
    const entries = table.fill(0, 0, 2 * slots);
    let overflow: Set<string> | undefined;
    for (let index = 0; index < length; index += 1) {
      const offset = offsets[index] as number;
      const hash = hashOfText(this.#view, offset, textEnd(bytes, offset));
      hashes[index] = hash;
      if (this.#tryEnter(entries, slots, hash, index)) continue;
      overflow ??= new Set();
      const member = this.memberAt(index);
      if (overflow.has(member)) throw new PackedError('a member is repeated');
      overflow.add(member);
    }
    return hashes;
  }

  /** Enters a member into a table whose slots hold an index plus 1 and a hash. Returns false if its slots are taken. */
  #tryEnter(entries: Int32Array, slots: number, hash: number, index: number): boolean {
    for (let probe = 0; probe < PROBES_MAX; probe += 1) {
      const at = 2 * ((hash + probe) & (slots - 1));
      if (entries[at] === 0) {
        entries[at] = index + 1;
        entries[at + 1] = hash;
        return true;
      }
      if (entries[at + 1] === hash && this.#compareMembers((entries[at] as number) - 1, index) === 0)
        throw new PackedError('a member is repeated');
    }
    return false;
  }
}
