/** Splits an inline command, which is a line of text as typed into telnet, and rejects other protocols' lines (X17). */
import { ReplyError } from './reply.ts';

/**
 * Matches a line of an HTTP request. A web page chooses the method, path and body, but cannot avoid the request line
 * and the Host header.
 */
const HTTP_LINE = /^(?:[^ ]+ (?:[/*]|\w+:\/\/).* HTTP\/\d\.\d\r?$|post |host:)/is;
const BLANKS = /[\t-\r ]*(?![\t-\r ])/.source;
const QUOTED = /(?:"((?:\\.|[^\\"])*)"|'((?:\\'|\\(?!')|[^\\'])*)')(?![^\t-\r ])/.source;
/** An argument is unquoted text, which may end with one quoted part. At the end of the line, this matches no group. */
const ARGUMENT = new RegExp(`${BLANKS}(?:$|([^\t\r "']*)(?:${QUOTED}|(?![^\t\r ])))`, 'sy');
const ESCAPE = /\\(?:x([\da-fA-F]{2})|(.))/gs;
const CONTROL_CHARACTERS: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', b: '\b', a: '\x07' };

export function protocolError(problem: string): ReplyError {
  return new ReplyError(`ERR Protocol error: ${problem}`);
}

/**
 * Returns the arguments in a line without its line feed. A blank line has none.
 * @throws ReplyError if its quotes are unbalanced, or it belongs to HTTP or a binary protocol.
 */
export function splitInline(line: string): string[] {
  if (HTTP_LINE.test(line)) throw protocolError('expected a Redis command, got a line of an HTTP request');
  if (line.includes('\0')) throw protocolError('an inline command contains a zero byte; write it as "\\x00"');
  if (!/["'\n\v\f]/.test(line)) return line.match(/[^\t\r ]+/g) ?? [];
  const args: string[] = [];
  ARGUMENT.lastIndex = 0;
  for (let match = ARGUMENT.exec(line); match !== null; match = ARGUMENT.exec(line)) {
    const [, unquoted, doubleQuoted, singleQuoted] = match;
    if (unquoted === undefined) return args;
    args.push(unquoted + (doubleQuoted?.replace(ESCAPE, decodeEscape) ?? singleQuoted?.replaceAll("\\'", "'") ?? ''));
  }
  throw protocolError('unbalanced quotes in request');
}

function decodeEscape(_: string, hex: string | undefined, character: string): string {
  return hex === undefined
    ? (CONTROL_CHARACTERS[character] ?? character)
    : String.fromCharCode(Number.parseInt(hex, 16));
}
