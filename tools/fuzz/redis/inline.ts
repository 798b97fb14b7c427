/** Encodes a command as a line of text, with each kind of quoting and line ending that Redis accepts. */

const ESCAPES: Readonly<Record<string, string>> = {
  '\n': 'n',
  '\r': 'r',
  '\t': 't',
  '\b': 'b',
  '\x07': 'a',
  '"': '"',
  '\\': '\\',
};

function quote(text: string): string {
  if (/^[!#-&(-~\xa1-\xff]+$/.test(text)) return text;
  if (/^[ -[\]-~]+$/.test(text)) return `'${text.replaceAll("'", "\\'")}'`;
  const escaped = (byte: string): string => `\\${ESCAPES[byte] ?? `x${Buffer.from(byte, 'latin1').toString('hex')}`}`;
  return `"${text.replace(/[^ -~]|["\\]/g, escaped)}"`;
}

export function encodeInline(args: readonly string[]): string {
  const line = args.map(quote).join(args.length % 4 === 0 ? ' \t' : ' ');
  return line + (line.length % 3 === 0 ? '\n' : '\r\n');
}
