/** Formats values as JSON and hex, and converts between a value and the text in the editor without altering a byte. */
import { decodeUtf8 } from '../shared/bytes.ts';

const BYTES_PER_LINE = 16;
/** Indentation grows with the square of the nesting depth, so the formatted text needs a limit. */
const FORMATTED_LENGTH_MAX = 4_000_000;
const JSON_TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s"{}[\],:]+/g;

/** The contents of the editor. A textarea holds only line feeds, so the format `crlf` restores CRLF when saving. */
export interface Draft {
  readonly format: 'text' | 'crlf' | 'hex';
  readonly text: string;
}

/**
 * Indents JSON. Numbers, strings and repeated names are copied as they are written. Returns null if the text is not valid
 * JSON or the result would be too long.
 */
export function formatJson(text: string): string | null {
  if (jsonErrorOf(text) !== null) return null;
  let formatted = '';
  let depth = 0;
  for (const [token] of text.matchAll(JSON_TOKEN)) {
    const opens = token === '{' || token === '[';
    const closes = token === '}' || token === ']';
    depth += Number(opens) - Number(closes);
    if (opens || token === ',') formatted += `${token}\n${'  '.repeat(depth)}`;
    else if (closes) formatted += `\n${'  '.repeat(depth)}${token}`;
    else formatted += token === ':' ? ': ' : token;
    if (formatted.length > FORMATTED_LENGTH_MAX) return null;
  }
  return formatted;
}

/**
 * Returns the syntax error of `draft` if it would replace a JSON object, array or string with invalid JSON, and otherwise
 * null. A stored number or boolean may just as well be plain text.
 */
export function findBrokenJson(stored: Uint8Array, draft: Draft): string | null {
  const before = decodeUtf8(stored) ?? '';
  const bytes = draftToBytes(draft);
  if (bytes === null || !/^\s*[{["]/.test(before) || jsonErrorOf(before) !== null) return null;
  const after = decodeUtf8(bytes);
  return after === null ? 'It is not valid UTF-8.' : jsonErrorOf(after);
}

function jsonErrorOf(text: string): string | null {
  try {
    JSON.parse(text);
    return null;
  } catch (error) {
    return (error as SyntaxError).message;
  }
}

/** Formats bytes like `hexdump -C`: each line has an offset, 16 bytes and their ASCII characters. */
export function hexDump(bytes: Uint8Array): string {
  return formatLines(bytes, (line, offset) => {
    const ascii = String.fromCharCode(...line).replace(/[^ -~]/g, '.');
    return `${offset.toString(16).padStart(8, '0')}  ${toHex(line).padEnd(3 * BYTES_PER_LINE)} ${ascii}`;
  });
}

/** Returns the value as text, or null if it is not valid UTF-8 or has line endings that a textarea would change. */
export function textDraft(bytes: Uint8Array): Draft | null {
  const text = decodeUtf8(bytes);
  if (text === null) return null;
  if (!text.includes('\r')) return { format: 'text', text };
  return /\r(?!\n)|(?<!\r)\n/.test(text) ? null : { format: 'crlf', text: text.replaceAll('\r\n', '\n') };
}

export function hexDraft(bytes: Uint8Array): Draft {
  return { format: 'hex', text: formatLines(bytes, toHex) };
}

/** Returns the value that a draft describes, or null if it is not valid hex. */
export function draftToBytes({ format, text }: Draft): Uint8Array<ArrayBuffer> | null {
  if (format !== 'hex') return new TextEncoder().encode(format === 'crlf' ? text.replaceAll('\n', '\r\n') : text);
  if (/\S/.test(text.replace(/[\da-f]{2}/gi, ''))) return null;
  return Uint8Array.from(text.match(/[\da-f]{2}/gi) ?? [], (pair) => Number.parseInt(pair, 16));
}

function formatLines(bytes: Uint8Array, format: (line: Uint8Array, offset: number) => string): string {
  const lines: string[] = [];
  for (let at = 0; at < bytes.length; at += BYTES_PER_LINE)
    lines.push(format(bytes.subarray(at, at + BYTES_PER_LINE), at));
  return lines.join('\n');
}

function toHex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join(' ');
}
