/**
 * Matches the glob patterns of KEYS, SCAN, PSUBSCRIBE and CONFIG GET. It follows all partial matches together, one bit
 * for each (the shift-and algorithm), so no pattern makes it backtrack.
 */
import { KEY_BYTES_MAX } from '../protocol/limits.ts';
import { TooLargeError } from './errors.ts';

/** The limit on the part of a pattern after its literal prefix. It bounds the work for each byte of a key. */
const WILDCARD_BYTES_MAX = 256;
/** Allows for the longest key with every byte escaped. */
const PATTERN_BYTES_MAX: number = 2 * KEY_BYTES_MAX + WILDCARD_BYTES_MAX;
/** As in Redis, a range may end with `]`, and a set that is never closed extends to the end of the pattern. */
const TOKEN = /\*+|\?|\[(\^?)((?:\\.|[^\]]-.|[^\]])*)\]?|\\?(.)/gs;
const MEMBER = /\\(.)|(.)-(.)|(.)/gs;
const ANY_BYTE: Uint8Array = new Uint8Array(256).fill(1);
/** The working memory of `matches`. */
const state: Int32Array = new Int32Array((WILDCARD_BYTES_MAX >> 5) + 1);

/** A literal byte, a table of the accepted bytes, or null for `*`. */
type Token = number | Uint8Array | null;

export class Glob {
  /** The literal text with which every match starts. */
  readonly prefix: string;
  /** The number of tokens other than `*`. Bit n of a state means that the text so far matches the first n of them. */
  readonly #length: number;
  /** The bits that a `*` follows, which therefore survive any byte. */
  readonly #stars: Int32Array;
  /** For each byte, the bits whose last token accepts it. */
  readonly #accepted: Int32Array;

  /** @throws ReplyError if the pattern is too long. */
  constructor(pattern: string) {
    if (pattern.length > PATTERN_BYTES_MAX)
      throw new TooLargeError(`a pattern may have at most ${PATTERN_BYTES_MAX} bytes, got ${pattern.length}`);
    let end = 0;
    while (end < pattern.length && !'*?['.includes(pattern[end] as string)) end += pattern[end] === '\\' ? 2 : 1;
    if (pattern.length - end > WILDCARD_BYTES_MAX)
      throw new TooLargeError(`a pattern may have at most ${WILDCARD_BYTES_MAX} bytes from its first wildcard on`);
    this.prefix = pattern.slice(0, end).replace(/\\(.)/gs, '$1');
    const tokens = [...pattern.slice(end).matchAll(TOKEN)].map(tokenOf);
    this.#length = tokens.filter((token) => token !== null).length;
    const words = (this.#length >> 5) + 1;
    this.#stars = new Int32Array(words);
    this.#accepted = new Int32Array(this.#length === 0 ? 0 : 256 * words);
    let bit = 0;
    for (const token of tokens) {
      if (token === null) setBit(this.#stars, 0, bit);
      else if (typeof token === 'number') setBit(this.#accepted, token * words, ++bit);
      else {
        bit += 1;
        for (let byte = 0; byte < 256; byte += 1) if (token[byte] === 1) setBit(this.#accepted, byte * words, bit);
      }
    }
  }

  matches(text: string): boolean {
    if (!text.startsWith(this.prefix)) return false;
    const [stars, accepted] = [this.#stars, this.#accepted];
    if (this.#length === 0) return stars[0] === 1 || text.length === this.prefix.length;
    const words = stars.length;
    state.fill(0)[0] = 1;
    for (let at = this.prefix.length; at < text.length; at += 1) {
      const row = text.charCodeAt(at) * words;
      let carry = 0;
      let alive = 0;
      for (let word = 0; word < words; word += 1) {
        const before = state[word] as number;
        const after = (((before << 1) | carry) & (accepted[row + word] as number)) | (before & (stars[word] as number));
        state[word] = after;
        alive |= after;
        carry = before >>> 31;
      }
      if (alive === 0) return false;
    }
    return ((state[words - 1] as number) & (1 << this.#length)) !== 0;
  }
}

function setBit(words: Int32Array, start: number, bit: number): void {
  const at = start + (bit >> 5);
  words[at] = (words[at] as number) | (1 << bit);
}

function tokenOf([text, negation, members = '', literal]: RegExpMatchArray): Token {
  if (literal !== undefined) return literal.charCodeAt(0);
  if (negation === undefined) return text === '?' ? ANY_BYTE : null;
  const listed = new Uint8Array(256);
  for (const [, escaped, from, to, single] of members.matchAll(MEMBER)) {
    const [first, last] = [from, to].map((end) => ((end ?? escaped ?? single) as string).charCodeAt(0)) as [
      number,
      number,
    ];
    listed.fill(1, Math.min(first, last), Math.max(first, last) + 1);
  }
  return negation === '' ? listed : listed.map((isListed) => 1 - isListed);
}
