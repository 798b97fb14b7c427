/** Finds the line numbers of an input. */

const LINE_FEED = 0x0a;
const CARRIAGE_RETURN = 0x0d;

/**
 * Converts offsets to line numbers in linear total time. Offsets must not decrease. LF, CRLF and CR each end a line.
 */
export class LineCounter {
  readonly #text: string | Uint8Array;
  #offset = 0;
  #line = 1;

  constructor(text: string | Uint8Array) {
    this.#text = text;
  }

  lineAt(offset: number): number {
    for (; this.#offset < offset; this.#offset += 1) {
      const code = this.#codeAt(this.#offset);
      if (code === LINE_FEED || (code === CARRIAGE_RETURN && this.#codeAt(this.#offset + 1) !== LINE_FEED)) {
        this.#line += 1;
      }
    }
    return this.#line;
  }

  #codeAt(offset: number): number | undefined {
    return typeof this.#text === 'string' ? this.#text.charCodeAt(offset) : this.#text[offset];
  }
}
