/** Matches the glob patterns of KEYS, SCAN, PSUBSCRIBE and CONFIG GET, without backtracking beyond the last `*`. */
import { ReplyError } from './reply.ts';

/** The limit on the part of a pattern after its literal prefix. It bounds the work for each byte of a key. */
const WILDCARD_BYTES_MAX = 256;
const TOKEN = /\*+|\?|\[(\^?)((?:\\.|[^\]])*)\]?|\\?(.)/gs;
const MEMBER = /\\(.)|(.)-(.)|(.)/gs;
const ANY_BYTE: Uint8Array = new Uint8Array(256).fill(1);

/** A literal byte, a table of the accepted bytes, or null for `*`. */
type Token = number | Uint8Array | null;

export class Glob {
  /** The literal text with which every match starts. */
  readonly prefix: string;
  readonly #tokens: readonly Token[];

  /** @throws ReplyError if the pattern is too long. */
  constructor(pattern: string) {
    let end = 0;
    while (end < pattern.length && !'*?['.includes(pattern[end] as string)) end += pattern[end] === '\\' ? 2 : 1;
    if (pattern.length - end > WILDCARD_BYTES_MAX)
      throw new ReplyError(`ERR a pattern may have at most ${WILDCARD_BYTES_MAX} bytes from its first wildcard on`);
    this.prefix = pattern.slice(0, end).replace(/\\(.)/gs, '$1');
    this.#tokens = [...pattern.slice(end).matchAll(TOKEN)].map(tokenOf);
  }

  matches(text: string): boolean {
    if (!text.startsWith(this.prefix)) return false;
    const tokens = this.#tokens;
    let [next, afterStar, starEnd] = [0, -1, 0];
    for (let at = this.prefix.length; at < text.length; ) {
      const token = tokens[next];
      const byte = text.charCodeAt(at);
      if (token === null) {
        if (next === tokens.length - 1) return true;
        next += 1;
        afterStar = next;
        starEnd = at;
      } else if (typeof token === 'number' ? token === byte : token?.[byte] === 1) {
        next += 1;
        at += 1;
      } else if (afterStar < 0) return false;
      else {
        next = afterStar;
        starEnd += 1;
        at = starEnd;
      }
    }
    return next === tokens.length || (next === tokens.length - 1 && tokens[next] === null);
  }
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
