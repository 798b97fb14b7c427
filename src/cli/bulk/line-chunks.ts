/**
 * Splits a byte stream into chunks of complete lines, each small enough for one LOAD request. An oversized line gets a
 * chunk of its own.
 */
import { KeyvalError } from '../../errors.ts';
import { EXPORT_TEXT_BYTES_MAX, LOAD_BYTES_MAX } from '../../protocol/limits.ts';

export interface LineChunk {
  readonly text: Uint8Array;
  /** The 1-based number of the chunk's first line within the stream. */
  readonly firstLine: number;
  readonly lines: number;
  /** The stream offset just past the end of the chunk. */
  readonly end: number;
  /** True if the chunk is a single line that is too long for a LOAD request. */
  readonly long: boolean;
}

export interface ChunkLimits {
  readonly linesMax: number;
  /** The byte offset in the file at which the stream starts. */
  readonly offset: number;
  readonly firstLine: number;
}

/**
 * The target size of a chunk: large enough to be worth passing to a worker thread, and small enough to spread the work
 * over several nodes.
 */
const CHUNK_BYTES: number = 256 * 1024;
const NEWLINE = 0x0a;

/**
 * Yields the stream as chunks of complete lines.
 * @throws KeyvalError KV_TOO_LARGE if a line is longer than the largest possible row.
 */
export async function* lineChunks(blocks: AsyncIterable<Uint8Array>, limits: ChunkLimits): AsyncGenerator<LineChunk> {
  const cutter = new LineSplitter(limits);
  for await (const block of blocks) yield* cutter.take(block);
  yield* cutter.rest();
}

class LineSplitter {
  readonly #linesMax: number;
  #end: number;
  #line: number;
  /** The buffered start of a line whose newline has not arrived yet. */
  #parts: Uint8Array[] = [];
  #partsBytes = 0;

  constructor({ linesMax, offset, firstLine }: ChunkLimits) {
    this.#linesMax = linesMax;
    this.#end = offset;
    this.#line = firstLine;
  }

  *take(block: Uint8Array): Generator<LineChunk> {
    const lineEnd = block.lastIndexOf(NEWLINE) + 1;
    if (lineEnd > 0) yield* this.#cutAll(this.#joined(block.subarray(0, lineEnd)));
    if (lineEnd === block.length) return;
    this.#parts.push(lineEnd === 0 ? block : block.subarray(lineEnd));
    this.#partsBytes += block.length - lineEnd;
    if (this.#partsBytes <= EXPORT_TEXT_BYTES_MAX) return;
    throw new KeyvalError(
      'KV_TOO_LARGE',
      `line ${this.#line} has more than ${EXPORT_TEXT_BYTES_MAX} bytes, which is too long for a row`,
    );
  }

  /** Yields the last line if the stream does not end with a newline. */
  *rest(): Generator<LineChunk> {
    yield* this.#cutAll(this.#joined(new Uint8Array(0)));
  }

  #joined(text: Uint8Array): Uint8Array {
    if (this.#partsBytes === 0) return text;
    const joined = Buffer.concat([...this.#parts, text]);
    this.#parts = [];
    this.#partsBytes = 0;
    return joined;
  }

  *#cutAll(text: Uint8Array): Generator<LineChunk> {
    for (let start = 0; start < text.length; ) {
      const chunk = this.#cut(text, start);
      start += chunk.text.length;
      yield chunk;
    }
  }

  #cut(text: Uint8Array, start: number): LineChunk {
    const firstLine = this.#line;
    let end = start;
    for (let lines = 0; lines < this.#linesMax && end < text.length; lines += 1) {
      const newline = text.indexOf(NEWLINE, end);
      const next = newline < 0 ? text.length : newline + 1;
      if (lines > 0 && next - start > CHUNK_BYTES) break;
      end = next;
      this.#line += 1;
    }
    const chunk = text.subarray(start, end);
    this.#end += chunk.length;
    const lines = this.#line - firstLine;
    return { text: chunk, firstLine, lines, end: this.#end, long: chunk.length > LOAD_BYTES_MAX };
  }
}

const JSON_SPACE = String.raw`[ \t\r]*`;
const LITERAL = String.raw`-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false`;
/** This cannot match inside a JSON string, where every quote follows a backslash. */
const LITERAL_VALUE = new RegExp(`("value"${JSON_SPACE}:${JSON_SPACE})(${LITERAL})(?=${JSON_SPACE}[,}])`, 'g');

/**
 * Returns the chunk with its numbers and booleans in quotes, because nodes accept only strings as values. A literal is
 * never parsed, so a number keeps all its digits. The line numbers and `end` still refer to the input.
 */
export function quoteLiteralValues(chunk: LineChunk): LineChunk {
  // The latin1 encoding preserves every byte, so the row parser can still report invalid UTF-8.
  const original = Buffer.from(chunk.text.buffer, chunk.text.byteOffset, chunk.text.length).toString('latin1');
  const quoted = original.replace(LITERAL_VALUE, '$1"$2"');
  if (quoted.length === original.length) return chunk;
  return { ...chunk, text: Buffer.from(quoted, 'latin1'), long: quoted.length > LOAD_BYTES_MAX };
}
