/** Defines which locks a search finds (L14). Primaries apply it, and clients apply it to the replies of older nodes. */

/** The maximum length of a search text, in UTF-16 code units. */
export const SEARCH_LENGTH_MAX = 256;

const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

/** A case-insensitive search for a substring of a lock's key, or of the name or label of a holder or waiter. */
export class LockSearch {
  readonly #wanted: string;

  constructor(text: string) {
    this.#wanted = foldCase(text);
  }

  isInText(text: string): boolean {
    return foldCase(text).includes(this.#wanted);
  }

  /** Searches the parts of a key that are valid UTF-8. */
  isInKey(key: Uint8Array): boolean {
    return this.isInText(decoder.decode(key));
  }
}

/** Uses upper case, because the lower case of a Greek sigma depends on its position in the text. */
function foldCase(text: string): string {
  return text.toUpperCase();
}
