/** Splits the pages and the queries into the terms of the search index. */
import type { Options } from 'minisearch';
import { stemmer } from 'stemmer';

const STOP_WORDS = new Set(
  `a an and are as at be by can do does for from happen happens how i if in into is it its me my of on or s should that the their
  there this to use using vs want was what when where which why will with you your`.split(/\s+/),
);

/** Matches a word, or a name such as `--max-memory`, `KV_LOCK_LOST` or `pub/sub`. */
const NAME = /[\p{L}\d]+(?:[-_][\p{L}\d]+)*/gu;
const WORD_BOUNDARY = /[-_]|(?<=\p{Ll})(?=\p{Lu}\p{Ll})/u;

/**
 * Returns the words of `text`. A compound name yields its words and also their concatenation, so `--max-memory`,
 * `maxMemory` and `maxmemory` find each other, and rank above a text that merely has both words.
 */
function tokenize(text: string): string[] {
  return (text.replace(/&#?\w+;/g, ' ').match(NAME) ?? []).flatMap((name) => {
    const words = name.split(WORD_BOUNDARY);
    return words.length > 1 ? [words.join(''), ...words] : words;
  });
}

/** Returns the stem of a word, or null for a stop word. */
function termOf(word: string): string | null {
  const lowerCase = word.toLowerCase();
  return STOP_WORDS.has(lowerCase) ? null : stemmer(lowerCase);
}

/** Returns the distinct stems in `text`. */
export function termsOf(text: string): string[] {
  return [...new Set(tokenize(text).flatMap((word) => termOf(word) ?? []))];
}

/** An entry of the index is a section. `title` is its heading, and `titles` has the headings above it. */
export const INDEX_OPTIONS: Options = {
  fields: ['title', 'titles', 'text', 'keywords'],
  storeFields: ['title', 'titles'],
  tokenize,
  processTerm: termOf,
};
