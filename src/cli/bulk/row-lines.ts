/**
 * Normalizes JSON import input to what the nodes expect: UTF-8 with one row per line. It accepts UTF-16, CR line
 * endings, a single JSON array of rows, and pretty-printed rows that span several lines. The input is converted as a
 * stream.
 */
import { legacyHookDecode } from '@exodus/bytes/encoding-lite.js';
import { createDecoder, type Decoder } from '../../base/text-decoding.ts';
import { KeyvalError } from '../../errors.ts';

const LINE_FEED = 0x0a;
const CARRIAGE_RETURN = 0x0d;
const SPACE = 0x20;
const QUOTE = 0x22;
const COMMA = 0x2c;
const OPEN_ARRAY = 0x5b;
const BACKSLASH = 0x5c;
const CLOSE_ARRAY = 0x5d;
const OPEN_OBJECT = 0x7b;
const CLOSE_OBJECT = 0x7d;
const NOTHING: Uint8Array = new Uint8Array(0);

/**
 * The maximum number of bytes buffered to detect the input's layout, for example if it starts with a lot of whitespace.
 */
const HEAD_BYTES_MAX = 65_536;

/** A streaming converter to one row per line. It only replaces bytes, so offsets are the same in input and output. */
interface Layout {
  take(text: Uint8Array): Uint8Array;
  end(): Uint8Array;
}

export class RowLines {
  readonly #encoding: string | undefined;
  /** The first bytes of the input, buffered until its encoding and layout can be detected. */
  #head: Uint8Array = NOTHING;
  /** The decoder for UTF-16 input, or null for UTF-8, which is validated line by line when the rows are parsed. */
  #decoder: Decoder | null = null;
  #layout: Layout | null = null;

  /** `encoding` applies to an input without a byte order mark. The default is UTF-8. */
  constructor(encoding?: string) {
    this.#encoding = encoding;
  }

  /** The unit of positions in error messages: rows for arrays and pretty-printed JSON, otherwise lines. */
  get unit(): 'line' | 'row' {
    return this.#layout instanceof Documents ? 'row' : 'line';
  }

  /** True if the input is a JSON array whose closing bracket has not been seen. */
  get isCutShort(): boolean {
    return this.#layout instanceof Documents && this.#layout.isOpen;
  }

  get #isPlain(): boolean {
    return this.#decoder === null && this.#layout instanceof Lines;
  }

  /** Converts an entire input, given as chunks, and yields the normalized text. */
  async *of(blocks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const block of blocks) yield this.#take(block);
    yield this.#end();
  }

  /** Yields the normalized text, skipping its first `offset` bytes. `open` reads the file from a given byte offset. */
  async *fromOffset(offset: number, open: (start: number) => AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    let left = offset;
    for await (const text of this.of(open(0))) {
      if (this.#isPlain) break;
      if (left < text.length) yield text.subarray(left);
      left = Math.max(0, left - text.length);
    }
    if (!this.#isPlain) return;
    this.#layout = new Lines();
    yield* this.of(open(offset));
  }

  #take(block: Uint8Array): Uint8Array {
    if (this.#layout !== null) return this.#layout.take(this.#decoded(block));
    this.#head = this.#head.length === 0 ? block : Buffer.concat([this.#head, block]);
    return this.#detectLayout(this.#head.length >= HEAD_BYTES_MAX);
  }

  /**
   * Detects the encoding and layout and converts the buffered bytes. Returns an empty array if more input is needed,
   * unless `isFinal` is true.
   */
  #detectLayout(isFinal: boolean): Uint8Array {
    const head = this.#head;
    const start = legacyHookDecode(head.subarray(0, HEAD_BYTES_MAX), this.#encoding).replace(/\ufffd$/, '');
    const rowsAt = start.search(/["{}[\]]/);
    const rows = rowsAt < 0 ? '' : start.slice(rowsAt);
    if (!isFinal && (head.length < 2 || /^(\{\s*)?$/.test(rows))) return NOTHING;
    const above = start.slice(0, Math.max(0, rowsAt));
    const isApart = above.trim() === '' || /[\r\n]/.test(above.slice(above.trimEnd().length));
    const decoder = createDecoder(head, this.#encoding);
    if (decoder.encoding !== 'utf-8') this.#decoder = decoder;
    if (isApart && rows.startsWith('[')) this.#layout = new Documents(true);
    else this.#layout = isApart && /^\{[ \t]*[\r\n]/.test(rows) ? new Documents(false) : new Lines();
    this.#head = NOTHING;
    const text = this.#decoded(head);
    if (this.#layout instanceof Lines) return this.#layout.take(text);
    // Keep a title above the JSON on its own line, so that it is reported as invalid and does not spoil the first row.
    const titleEnd = text.findIndex((byte) => byte === OPEN_ARRAY || byte === OPEN_OBJECT);
    const title = new Lines();
    return Buffer.concat([
      title.take(text.subarray(0, titleEnd)),
      title.end(),
      this.#layout.take(text.subarray(titleEnd)),
    ]);
  }

  /** Converts a block to UTF-8. Throws KV_BAD_REQUEST if it is invalid UTF-16. */
  #decoded(block: Uint8Array, isLast = false): Uint8Array {
    try {
      return this.#decoder === null ? block : Buffer.from(this.#decoder.decode(block, { stream: !isLast }));
    } catch (cause) {
      const problem = 'the input is not valid UTF-16, so it is damaged or truncated; export it again, as UTF-8';
      throw new KeyvalError('KV_BAD_REQUEST', problem, { cause });
    }
  }

  #end(): Uint8Array {
    const last = this.#layout === null ? this.#detectLayout(true) : NOTHING;
    const layout = this.#layout as Layout | null;
    const rest = this.#decoded(NOTHING, true);
    return Buffer.concat([last, layout?.take(rest) ?? NOTHING, layout?.end() ?? NOTHING]);
  }
}

/** Converts input that already has one row per line, replacing each lone carriage return with a line feed. */
class Lines implements Layout {
  /**
   * True if the last chunk ended with a carriage return, which is held back until the next byte shows if it is CRLF.
   */
  #hasPendingCr = false;

  take(block: Uint8Array): Uint8Array {
    if (block.length === 0) return block;
    let text = this.#hasPendingCr ? Buffer.concat([Uint8Array.of(CARRIAGE_RETURN), block]) : block;
    this.#hasPendingCr = text.at(-1) === CARRIAGE_RETURN;
    if (this.#hasPendingCr) text = text.subarray(0, -1);
    let isOwn = false;
    for (let at = text.indexOf(CARRIAGE_RETURN); at >= 0; at = text.indexOf(CARRIAGE_RETURN, at + 1)) {
      if (text[at + 1] === LINE_FEED) continue;
      if (!isOwn) text = Uint8Array.from(text);
      isOwn = true;
      text[at] = LINE_FEED;
    }
    return text;
  }

  end(): Uint8Array {
    return this.#hasPendingCr ? Uint8Array.of(LINE_FEED) : NOTHING;
  }
}

/** Converts a JSON array of rows, or a sequence of pretty-printed rows, so that each row occupies exactly one line. */
class Documents implements Layout {
  /** The nesting depth at which rows start: 1 inside an array, otherwise 0. */
  readonly #rowDepth: number;
  #depth = 0;
  #isInString = false;
  #isEscaped = false;
  /** True after the end of a row, until the next line break. */
  #isAfterRow = false;
  #isOver = false;

  constructor(isArray: boolean) {
    this.#rowDepth = isArray ? 1 : 0;
  }

  get isOpen(): boolean {
    return this.#rowDepth === 1 && !this.#isOver;
  }

  take(block: Uint8Array): Uint8Array {
    if (this.#isOver) return block; // Text after the array passes through and is reported as invalid.
    const text = Uint8Array.from(block);
    for (let at = 0; at < text.length && !this.#isOver; at += 1) {
      const byte = text[at] as number;
      text[at] = this.#isInString ? this.#inString(byte) : this.#outsideString(byte);
    }
    return text;
  }

  end(): Uint8Array {
    return NOTHING;
  }

  #inString(byte: number): number {
    if (this.#isEscaped) this.#isEscaped = false;
    else if (byte === BACKSLASH) this.#isEscaped = true;
    else if (byte === QUOTE) this.#isInString = false;
    return byte === LINE_FEED ? CARRIAGE_RETURN : byte; // Still invalid JSON, but the row stays on one line.
  }

  #outsideString(byte: number): number {
    switch (byte) {
      case QUOTE:
        this.#isInString = true;
        return byte;
      case OPEN_ARRAY:
      case OPEN_OBJECT:
        this.#depth += 1;
        return this.#depth === 1 && this.#rowDepth === 1 ? SPACE : byte;
      case CLOSE_ARRAY:
      case CLOSE_OBJECT:
        return this.#closed(byte);
      case COMMA:
        return this.#depth === 1 && this.#rowDepth === 1 ? LINE_FEED : byte;
      case LINE_FEED:
      case CARRIAGE_RETURN:
        return this.#lineEnd();
      default:
        return byte;
    }
  }

  #closed(byte: number): number {
    this.#depth -= 1;
    this.#isAfterRow = this.#depth === 0;
    if (this.#depth > 0 || this.#rowDepth === 0) return byte;
    this.#isOver = true;
    return LINE_FEED;
  }

  #lineEnd(): number {
    if (this.#rowDepth === 1 || !this.#isAfterRow) return SPACE;
    this.#isAfterRow = false;
    return LINE_FEED;
  }
}
