/**
 * Lets an NDJSON row have a number or a boolean as its value. Nodes accept only strings, so the command puts the literal
 * in quotes before it sends the row. The literal is never parsed, so a number keeps all its digits.
 */
import { LOAD_BYTES_MAX } from '../../protocol/limits.ts';
import type { LineChunk } from './line-chunks.ts';

const SPACE = String.raw`[ \t\r]*`;
const LITERAL = String.raw`-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false`;
/** This cannot match inside a JSON string, where every quote follows a backslash. */
const LITERAL_VALUE = new RegExp(`("value"${SPACE}:${SPACE})(${LITERAL})(?=${SPACE}[,}])`, 'g');

/** Returns the chunk with its literal values in quotes. Its line numbers and `end` still refer to the input. */
export function quoteLiteralValues(chunk: LineChunk): LineChunk {
  // The latin1 encoding preserves every byte, so the row parser can still report invalid UTF-8.
  const original = Buffer.from(chunk.text.buffer, chunk.text.byteOffset, chunk.text.length).toString('latin1');
  const quoted = original.replace(LITERAL_VALUE, '$1"$2"');
  if (quoted.length === original.length) return chunk;
  return { ...chunk, text: Buffer.from(quoted, 'latin1'), long: quoted.length > LOAD_BYTES_MAX };
}
