/**
 * Defines which locks a search finds (L14). The primaries apply it.
 *
 * A listing is limited and omits waiters, so a filter in the caller alone would miss locks.
 */
import { printable } from '../base/printable.ts';
import { bytesToText, resolveEscapes } from '../base/raw-text.ts';

/** The maximum length of a search text, in UTF-16 code units. */
export const SEARCH_LENGTH_MAX = 256;

/** Escaping calls a function for every unsafe character, so it is much slower than a plain comparison. */
const ESCAPING_COST = 16;

const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

/**
 * A case-insensitive search for a substring of a lock's key, or of the name or label of a holder or waiter. A search text
 * with a backslash also matches the escaped forms in which the CLI and the dashboard display these.
 */
export class LockSearch {
  readonly #wanted: string;
  readonly #hasBackslash: boolean;
  /** The search text with each escape rewritten as `printable` writes it, because a character can have several escapes. */
  readonly #wantedEscaped: string;

  constructor(text: string) {
    this.#wanted = foldCase(text);
    this.#hasBackslash = text.includes('\\');
    this.#wantedEscaped = foldCase(printable(resolveEscapes(text), 'exact'));
  }

  /** The work per searched byte, relative to a search without a backslash. */
  get costPerByte(): number {
    return this.#hasBackslash ? ESCAPING_COST : 1;
  }

  isInText(text: string): boolean {
    if (foldCase(text).includes(this.#wanted)) return true;
    if (!this.#hasBackslash) return false;
    const escaped = foldCase(printable(text, 'exact'));
    return escaped.includes(this.#wanted) || escaped.includes(this.#wantedEscaped);
  }

  /** Bytes that are not valid UTF-8 can be found by their escapes. */
  isInKey(key: Uint8Array): boolean {
    return this.isInText(this.#hasBackslash ? bytesToText(key) : decoder.decode(key));
  }
}

/** Uses upper case, because the lower case of a Greek sigma depends on its position in the text. */
function foldCase(text: string): string {
  return text.toUpperCase();
}
