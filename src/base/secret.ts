/**
 * Handles the ways in which editors and shells alter a secret file, such as adding a byte order mark or a line ending.
 * A client authenticates with the secret exactly as it was given, and the node accepts all common encodings of its own
 * secret. This module also removes credentials from URLs in messages.
 */
import { startsWith } from './bytes.ts';

const UTF8_BOM = [0xef, 0xbb, 0xbf] as const;
const UTF16_BOM = [0xff, 0xfe] as const;
/** The bytes that a UTF-16 byte order mark becomes when it is misread as UTF-8: two U+FFFD characters. */
const MISREAD_BOM = [0xef, 0xbf, 0xbd, 0xef, 0xbf, 0xbd] as const;
const LINE_FEED = 0x0a;
const CARRIAGE_RETURN = 0x0d;
const LINE_ENDS = [[], [LINE_FEED], [CARRIAGE_RETURN, LINE_FEED]] as const;

/**
 * Normalizes a secret: removes a byte order mark and trailing line endings, and converts UTF-16 (as written by `>` in
 * PowerShell) to UTF-8.
 */
export function normalizeSecret(given: Uint8Array): Uint8Array {
  let bytes = [...given];
  if (startsWith(bytes, UTF16_BOM)) bytes = [...new TextEncoder().encode(new TextDecoder('utf-16le').decode(given))];
  if (startsWith(bytes, MISREAD_BOM)) bytes = bytes.slice(MISREAD_BOM.length).filter((byte) => byte !== 0);
  if (startsWith(bytes, UTF8_BOM)) bytes = bytes.slice(UTF8_BOM.length);
  while (bytes.at(-1) === LINE_FEED || bytes.at(-1) === CARRIAGE_RETURN) bytes.pop();
  return Uint8Array.from(bytes);
}

/**
 * Yields the encodings of a secret that a node accepts. The given bytes come first, so that the other variants are
 * computed only if those do not match.
 */
export function* secretVariants(given: Uint8Array): Generator<Uint8Array> {
  yield given;
  // The option parser strips the file's final line ending, so also try the secret with it restored.
  yield Uint8Array.from([...given, LINE_FEED]);
  yield Uint8Array.from([...given, CARRIAGE_RETURN, LINE_FEED]);
  const secret = normalizeSecret(given);
  for (const lineEnd of LINE_ENDS) {
    const line = Uint8Array.from([...secret, ...lineEnd]);
    yield line;
    yield Uint8Array.from([...UTF8_BOM, ...line]);
    const text = new TextDecoder().decode(line);
    // Skip a lossy conversion, because the result would be easier to guess than the secret.
    if (text.includes('\ufffd')) continue;
    const utf16 = text.split('').flatMap((unit) => [unit.charCodeAt(0) & 0xff, unit.charCodeAt(0) >> 8]);
    yield Uint8Array.from([...UTF16_BOM, ...utf16]);
    if (line.every((byte) => byte < 0x80)) yield Uint8Array.from([...MISREAD_BOM, ...utf16]);
  }
}

/**
 * Removes the credentials from a URL or endpoint so that it can appear in a message. A PostgreSQL user name is
 * retained.
 */
export function redactCredentials(text: string): string {
  return text
    .replace(/^[\w.%@-]*(?<!^sqlite):(?!\/\/).*@/s, '') // Credentials in an endpoint that has no scheme.
    .replaceAll(/(?<=[?&])(?:ssl)?password=[^&]*&|[?&](?:ssl)?password=[^&]*$/gi, '')
    .replace(/(?<=postgres(?:ql)?):\/\/([\w.%-]+)(?::.*)?@|:\/\/.*@/s, (_, user) => (user ? `://${user}@` : '://'));
}
