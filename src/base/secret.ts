/**
 * One secret, whichever editor has written its file and however a program has read it. A caller proves the secret exactly as
 * it was given; the node that checks the proof takes every usual spelling of its own.
 */

const UTF8_MARK = [0xef, 0xbb, 0xbf] as const;
const UTF16_MARK = [0xff, 0xfe] as const;
/** What becomes of the latter where a program reads UTF-16 as UTF-8: twice U+FFFD. */
const MISREAD_MARK = [0xef, 0xbf, 0xbd, 0xef, 0xbf, 0xbd] as const;
const LINE_FEED = 0x0a;
const CARRIAGE_RETURN = 0x0d;
const LINE_ENDS = [[], [LINE_FEED], [CARRIAGE_RETURN, LINE_FEED]] as const;

/** Without what editors and shells add: a byte order mark, the end of the line, UTF-16 (`>` in PowerShell). */
export function bareSecret(given: Uint8Array): Uint8Array {
  let bytes = [...given];
  if (startsWith(bytes, UTF16_MARK)) bytes = [...new TextEncoder().encode(new TextDecoder('utf-16le').decode(given))];
  if (startsWith(bytes, MISREAD_MARK)) bytes = bytes.slice(MISREAD_MARK.length).filter((byte) => byte !== 0);
  if (startsWith(bytes, UTF8_MARK)) bytes = bytes.slice(UTF8_MARK.length);
  while (bytes.at(-1) === LINE_FEED || bytes.at(-1) === CARRIAGE_RETURN) bytes.pop();
  return Uint8Array.from(bytes);
}

function startsWith(bytes: readonly number[], mark: readonly number[]): boolean {
  return mark.every((byte, at) => bytes[at] === byte);
}

/** As it was given first: the others are made only where that does not fit. */
export function* secretSpellings(given: Uint8Array): Generator<Uint8Array> {
  yield given;
  // As the file has it, whatever that is: options are read without the end of the last line.
  yield Uint8Array.from([...given, LINE_FEED]);
  yield Uint8Array.from([...given, CARRIAGE_RETURN, LINE_FEED]);
  const secret = bareSecret(given);
  for (const lineEnd of LINE_ENDS) {
    const line = Uint8Array.from([...secret, ...lineEnd]);
    yield line;
    yield Uint8Array.from([...UTF8_MARK, ...line]);
    const text = new TextDecoder().decode(line);
    // What has lost characters on the way would be easier to guess than the secret.
    if (text.includes('\ufffd')) continue;
    const utf16 = text.split('').flatMap((unit) => [unit.charCodeAt(0) & 0xff, unit.charCodeAt(0) >> 8]);
    yield Uint8Array.from([...UTF16_MARK, ...utf16]);
    if (line.every((byte) => byte < 0x80)) yield Uint8Array.from([...MISREAD_MARK, ...utf16]);
  }
}

/** A text for a message: without the secret of a URL in it. The user of a database is none. */
export function withoutSecret(text: string): string {
  return text
    .replace(/^[\w.%@-]*(?<!^sqlite):(?!\/\/).*@/s, '') // an endpoint needs no scheme
    .replaceAll(/(?<=[?&])(?:ssl)?password=[^&]*&|[?&](?:ssl)?password=[^&]*$/gi, '')
    .replace(/(?<=postgres(?:ql)?):\/\/([\w.%-]+)(?::.*)?@|:\/\/.*@/s, (_, user) => (user ? `://${user}@` : '://'));
}
