/**
 * Decodes an input and finds its line numbers. A legacy encoding is never guessed, because most bytes are valid in all
 * of them.
 */
import { encodingOfJson } from '../../io/fs/text-encoding.ts';
import { InputError } from './input-error.ts';

const LINE_FEED = 0x0a;
const CARRIAGE_RETURN = 0x0d;
const SEARCH_BYTES = 4096;

/** Returns the encoding of `bytes`. A byte order mark takes precedence over `requested`. */
export function encodingOf(bytes: Uint8Array, requested: string | undefined): string {
  const hasMark = /^(efbbbf|fffe|feff)/.test(Buffer.from(bytes.subarray(0, 3)).toString('hex'));
  return hasMark || requested === undefined ? encodingOfJson(bytes) : requested;
}

/**
 * Decodes the input and strips its byte order mark.
 * @throws InputError if the bytes are not valid text in `encoding`.
 */
export function decodeText(bytes: Uint8Array, encoding: string): string {
  let text: string;
  try {
    const decoder = new TextDecoder(encoding, { fatal: true });
    // Without `stream`, some versions of Node.js decode Windows-1252 as ISO 8859-1, which has no euro sign.
    const stream = encoding !== 'utf-8';
    text = decoder.decode(bytes, { stream }) + decoder.decode();
  } catch {
    const valid = validPrefix(bytes, encoding);
    throw new InputError(
      new LineCounter(valid).lineAt(valid.length),
      `the text is not valid ${encoding.toUpperCase()}; specify its encoding, for example --encoding windows-1252`,
    );
  }
  const zero = text.indexOf('\0');
  if (zero < 0) return text;
  const problem = 'the text contains a NUL character, so it is binary or in another encoding; save it as UTF-8';
  throw new InputError(new LineCounter(text).lineAt(zero), problem);
}

/** Returns the text before the first invalid byte: one pass finds its block, and a second one the byte. */
function validPrefix(bytes: Uint8Array, encoding: string): string {
  const decodeUntilError = (bytewiseFrom: number): { text: string; end: number } => {
    const decoder = new TextDecoder(encoding, { fatal: true });
    let text = '';
    let end = 0;
    try {
      while (end < bytes.length) {
        const next = end + (end < bytewiseFrom ? SEARCH_BYTES : 1);
        text += decoder.decode(bytes.subarray(end, next), { stream: true });
        end = next;
      }
    } catch {
      // `end` is the start of the step that failed.
    }
    return { text, end };
  };
  return decodeUntilError(decodeUntilError(bytes.length).end).text;
}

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
