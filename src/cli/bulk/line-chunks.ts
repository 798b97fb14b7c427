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
 * The target size of a chunk: large enough to give each partition a batch of many rows, and small enough to spread the
 * work over several nodes.
 */
const CHUNK_BYTES: number = 512 * 1024;
const NEWLINE = 0x0a;

/**
 * Yields the stream as chunks of complete lines.
 * @throws KeyvalError KV_TOO_LARGE if a line is longer than the largest possible row.
 */
export async function* lineChunks(blocks: AsyncIterable<Uint8Array>, limits: ChunkLimits): AsyncGenerator<LineChunk> {
  let { offset, firstLine } = limits;
  /** The buffered start of a line whose newline has not arrived yet. */
  const parts: Uint8Array[] = [];
  let partsBytes = 0;
  for await (const block of blocks) {
    const lineEnd = block.lastIndexOf(NEWLINE) + 1;
    if (lineEnd > 0) {
      const complete = block.subarray(0, lineEnd);
      yield* cut(parts.length === 0 ? complete : Buffer.concat([...parts.splice(0), complete]));
      partsBytes = 0;
    }
    if (lineEnd < block.length) parts.push(block.subarray(lineEnd));
    partsBytes += block.length - lineEnd;
    if (partsBytes > EXPORT_TEXT_BYTES_MAX) {
      const text = `line ${firstLine} has more than ${EXPORT_TEXT_BYTES_MAX} bytes, which is too long for a row`;
      throw new KeyvalError('KV_TOO_LARGE', text);
    }
  }
  // The last line is still buffered if the stream does not end with a newline.
  yield* cut(Buffer.concat(parts.splice(0)));

  function* cut(text: Uint8Array): Generator<LineChunk> {
    for (let start = 0, end = 0; start < text.length; start = end) {
      let lines = 0;
      for (; lines < limits.linesMax && end < text.length; lines += 1) {
        const next = endOfLine(text, end);
        if (lines > 0 && next - start > CHUNK_BYTES) break;
        end = next;
      }
      offset += end - start;
      yield { text: text.subarray(start, end), firstLine, lines, end: offset, long: end - start > LOAD_BYTES_MAX };
      firstLine += lines;
    }
  }
}

/** Returns the offset just past the line that starts at `start`, including its newline if it has one. */
export function endOfLine(text: Uint8Array, start: number): number {
  const newline = text.indexOf(NEWLINE, start);
  return newline < 0 ? text.length : newline + 1;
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
  const bytes = Buffer.from(chunk.text.buffer, chunk.text.byteOffset, chunk.text.length);
  if (!bytes.includes('"value"')) return chunk;
  // The latin1 encoding preserves every byte, so the row parser can still report invalid UTF-8.
  const original = bytes.toString('latin1');
  const quoted = original.replace(LITERAL_VALUE, '$1"$2"');
  if (quoted.length === original.length) return chunk;
  return { ...chunk, text: Buffer.from(quoted, 'latin1'), long: quoted.length > LOAD_BYTES_MAX };
}
