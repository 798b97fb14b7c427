/**
 * Extracts the key and the value from a URL-encoded or multipart form (RFC 7578). The multipart parser of Node.js is not
 * used, because it decodes fields as text and accepts different input from one release to the next.
 */

import { formatKey } from '../client/input/key-in-errors.ts';
import { type KeyvalError, usage } from '../errors.ts';
import { Parameters } from './parameters.ts';

const FIELDS = ['key', 'value'];

/**
 * Returns the `key` and `value` fields of a form.
 * @throws KeyvalError KV_USAGE unless the body is a form with exactly these two fields.
 */
export function parseForm(contentType: string, body: Buffer): { readonly key: Buffer; readonly value: Buffer } {
  const [key, value] = fieldsOf(contentType, body);
  if (key === undefined || value === undefined) throw usage('the form needs the fields key and value');
  return { key, value };
}

function fieldsOf(contentType: string, body: Buffer): (Buffer | undefined)[] {
  if (/^application\/x-www-form-urlencoded\b/i.test(contentType)) {
    const form = new Parameters(body.toString('latin1'), FIELDS);
    return FIELDS.map((name) => form.bytes(name));
  }
  if (!/^multipart\/form-data\b/i.test(contentType))
    throw usage('POST /kv takes a form, URL-encoded or multipart; send other bodies to /kv/KEY');
  const parts = parseMultipart(contentType, body);
  if (parts.length > FIELDS.length) throw usage('the form must have the fields key and value once, and no others');
  const form = new Map(parts);
  return FIELDS.map((name) => form.get(name));
}

type Part = readonly [name: string, content: Buffer];

const CRLF = '\r\n';
const PARAMETER = /[ \t]*;[ \t]*([^\s;="]+)[ \t]*=[ \t]*(?:"((?:[^"\\]|\\.)*)"|([^\s;"]+))/gy;
const IDENTITY_ENCODINGS = ['7bit', '8bit', 'binary'];

/**
 * Returns the parts of `body` in order, with their bytes unchanged. The preamble and the epilogue are ignored.
 *
 * @throws KeyvalError KV_USAGE if the body is malformed or truncated.
 */
function parseMultipart(contentType: string, body: Buffer): Part[] {
  const boundary = parameterOf(contentType, 'boundary');
  if (!boundary) throw malformed('Content-Type has no boundary');
  // With latin1, each character stands for one byte.
  const [, ...sections] = `${CRLF}${body.toString('latin1')}`.split(`${CRLF}--${boundary}`);
  const end = sections.findIndex((section) => /^--[ \t]*(?:[\r\n]|$)/.test(section));
  if (end < 0) throw malformed('the closing boundary is missing');
  return sections.slice(0, end).map(parsePart);
}

/** Parses one part of a multipart body. `section` starts directly after a boundary. */
function parsePart(section: string): Part {
  if (!/^[ \t]*\r\n/.test(section)) throw malformed('a boundary is not followed by a line break');
  // A part without content may end with the line break of its last header.
  const headEnd = `${section}${CRLF}`.indexOf(CRLF + CRLF);
  if (headEnd < 0) throw malformed('the headers of a part are not followed by an empty line');
  const lines = section
    .slice(0, headEnd)
    .replaceAll(/\r\n[ \t]/g, ' ')
    .split(CRLF);
  const disposition = headerOf(lines, 'content-disposition') ?? '';
  const name = /^form-data[ \t]*;/i.test(disposition) ? parameterOf(disposition, 'name') : undefined;
  if (name === undefined) throw malformed('a part has no Content-Disposition: form-data with a name');
  const encoding = headerOf(lines, 'content-transfer-encoding')?.toLowerCase() ?? 'binary';
  return [name, decodeContent(section.slice(headEnd + 2 * CRLF.length), encoding)];
}

function decodeContent(content: string, encoding: string): Buffer {
  if (IDENTITY_ENCODINGS.includes(encoding)) return Buffer.from(content, 'latin1');
  if (encoding !== 'base64')
    throw malformed(`Content-Transfer-Encoding ${formatKey(encoding)} is not supported; send the bytes unencoded`);
  const text = content.replaceAll(/[ \t\r\n]/g, '');
  if (!/^[A-Za-z0-9+/]*={0,2}$/.test(text)) throw malformed('a part is not valid base64');
  return Buffer.from(text, 'base64');
}

function headerOf(lines: readonly string[], name: string): string | undefined {
  const line = lines.find((candidate) => candidate.toLowerCase().startsWith(`${name}:`));
  return line?.slice(name.length + 1).trim();
}

/** Returns a parameter of a header value such as `form-data; name="key"`. It may be a token or a quoted string. */
function parameterOf(header: string, name: string): string | undefined {
  for (const [, found, quoted, token] of header.replace(/^[^;]*/, '').matchAll(PARAMETER))
    if (found?.toLowerCase() === name) return token ?? quoted?.replaceAll(/\\(.)/g, '$1');
  return undefined;
}

function malformed(reason: string): KeyvalError {
  return usage(`malformed multipart form: ${reason}`);
}
