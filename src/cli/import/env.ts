/**
 * Reads `.env` files. Shells, Docker Compose and the dotenv libraries disagree on the details. This reader follows
 * Compose for quotes and comments and dotenv for backticks, but never expands a variable or runs a command. It reports
 * every value that these programs read differently. `util.parseEnv` is not used because it skips invalid lines.
 *
 * A line may start with `export`, quoted values may span lines, and the last value of a name wins. Single quotes are
 * literal, so they suit Windows paths. Double quotes interpret `\n`, `\r`, `\t`, `\\`, `\"` and `\$`. In an unquoted
 * value, `#` starts a comment only after a space or a tab.
 */
import { InputError, quoted } from './input-error.ts';
import { LineCounter } from './line-counter.ts';
import type { RowSet } from './row-set.ts';

const ASSIGNMENT = /(?:export[ \t]+)?([\p{L}\p{N}_][\p{L}\p{N}_./:-]{0,65534})[ \t]*=/uy;
const NOT_SPACE = /\S/g;
const SUBSTITUTION = /\$[{(A-Za-z_]/;
/** Matches a semicolon or a second assignment, either of which would end an unquoted value in a shell. */
const SHELL_SEPARATOR = /;|[ \t][A-Za-z_]\w*=/;
const WINDOWS_PATH = /^[A-Za-z]:\\/;
const ESCAPES: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', '\\': '\\', '"': '"', $: '$' };

/** Returns whether `line` starts with `NAME=`. */
export function isAssignment(line: string): boolean {
  ASSIGNMENT.lastIndex = 0;
  return ASSIGNMENT.test(line.trimStart());
}

/**
 * Adds the variables of a `.env` file to `rows`.
 * @throws InputError if a line is invalid or ambiguous.
 */
export function readEnv(source: string, rows: RowSet): void {
  const text = `${source.replace(/\r\n?/g, '\n')}\n`;
  const lines = new LineCounter(text);
  for (let at = skipSpace(text, 0); at < text.length; at = skipSpace(text, text.indexOf('\n', at))) {
    if (text[at] === '#') continue;
    const line = lines.lineAt(at);
    ASSIGNMENT.lastIndex = at;
    const key = ASSIGNMENT.exec(text)?.[1];
    if (key === undefined) throw new InputError(line, 'expected NAME=VALUE; start a title or a comment with #');
    const isExport = /^export[ \t]/.test(text.slice(at, at + 7));
    const { value, end } = readValue(text, ASSIGNMENT.lastIndex, { line, key, rows, isExport });
    rows.add({ line, key, value }, 'replace');
    at = end;
  }
}

function skipSpace(text: string, from: number): number {
  NOT_SPACE.lastIndex = from;
  return NOT_SPACE.exec(text)?.index ?? text.length;
}

interface Assignment {
  readonly line: number;
  readonly key: string;
  readonly rows: RowSet;
  /** True if the line starts with `export`, which suggests that it was written for a shell. */
  readonly isExport: boolean;
}

/** Returns the value that starts at `start`, and an offset on its last line. */
function readValue(text: string, start: number, assignment: Assignment): { value: string; end: number } {
  const { line, key, rows } = assignment;
  const rest = text.slice(start, text.indexOf('\n', start));
  const open = start + rest.length - rest.trimStart().length;
  const quote = text[open];
  const backtick = quote === '`' ? text.indexOf('`', open + 1) : -1;
  if (backtick >= 0 && endsValue(text, backtick)) {
    const problem = 'a value is in backticks, which dotenv reads as quotes and a shell runs as a command';
    rows.suspect(
      line,
      problem,
      'write the final value in single or double quotes',
      'store the text between the backticks',
    );
    return { value: text.slice(open + 1, backtick), end: backtick };
  }
  if (quote !== '"' && quote !== "'") return { value: readUnquoted(rest, assignment), end: start };
  let close = open + 1;
  while (close < text.length && text[close] !== quote) close += quote === '"' && text[close] === '\\' ? 2 : 1;
  if (close >= text.length) throw new InputError(line, `the value of ${quoted(key)} has no closing ${quote}`);
  if (!endsValue(text, close)) {
    throw new InputError(line, `text follows the closing ${quote} of ${quoted(key)}; check the quotes of this value`);
  }
  const content = text.slice(open + 1, close);
  if (quote === "'") return { value: content, end: close };
  if (SUBSTITUTION.test(content.replace(/\\./gs, ' '))) reportSubstitution(line, rows);
  if (WINDOWS_PATH.test(content) && /\\[nrt]/.test(content.replaceAll('\\\\', ''))) {
    const problem = `the Windows path in ${quoted(key)} contains \\n, \\r or \\t, which double quotes turn into a control character`;
    throw new InputError(line, `${problem}; write the path in single quotes`);
  }
  const value = content.replace(/\\(.)/gs, (matched, letter: string) => ESCAPES[letter] ?? matched);
  if (value !== content.replaceAll('\\n', '\n'))
    rows.remark(line, 'escapes such as \\t and \\" in double quotes are decoded, although Node.js decodes only \\n');
  return { value, end: close };
}

/** Returns true if nothing but a comment follows the quote at `close` on its line. */
function endsValue(text: string, close: number): boolean {
  return /^\s*(#|$)/.test(text.slice(close + 1, text.indexOf('\n', close)));
}

function readUnquoted(rest: string, { line, rows, isExport }: Assignment): string {
  const comment = rest.search(/[ \t]#/);
  const value = (comment < 0 ? rest : rest.slice(0, comment)).trim();
  if (SUBSTITUTION.test(value) || value.startsWith('`')) reportSubstitution(line, rows);
  if (value.endsWith('\\') && !WINDOWS_PATH.test(value)) {
    rows.suspect(
      line,
      'a value ends with a backslash, so it may continue on the next line',
      'quote the complete value',
    );
  }
  if (isExport && SHELL_SEPARATOR.test(value)) {
    const problem = 'an exported value contains a semicolon or another assignment, where a shell would end it';
    rows.suspect(line, problem, 'write one assignment per line and quote the value');
  }
  if (comment >= 0) rows.remark(line, "left out: comments after unquoted values, from ' #' to the end of the line");
  if (value.includes('#')) rows.remark(line, "a '#' with no space before it is stored as part of the value");
  return value;
}

function reportSubstitution(line: number, rows: RowSet): void {
  const problem = 'a value refers to a variable or a command, which keyval does not expand';
  rows.suspect(line, problem, 'write the final value in single quotes');
}
