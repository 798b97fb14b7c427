/**
 * Finds the separator and the header row of a CSV or TSV file, and the meaning of its columns.
 *
 * The header row determines the separator (a comma, a semicolon, a tab or `|`), unless `--separator` or a first line
 * such as `sep=;` specifies it. Rows above the header are skipped if they have one field or start with `#`. Column
 * names may be in any letter case, and `name` is the key if there is no column `key`.
 */
import { counted } from '../../base/counted.ts';
import { InputError, quoted } from './input-error.ts';
import type { InputOptions } from './options.ts';

const SEPARATORS = [',', ';', '\t', '|'];
/** The header row must be within this many characters from the start. */
const HEAD_LENGTH = 65_536;
/**
 * Matches the `sep=` line with which Excel declares the separator. Saving the file again may add quotes and empty
 * fields.
 */
export const SEPARATOR_LINE: RegExp = /^"?sep=(.)"?[,;\t]*$/i;

const KEY_NAMES = ['key', 'key64', 'keybase64'];
const VALUE_NAMES = ['value', 'value64', 'valuebase64'];
const TTL_NAMES = ['ttlms', 'ttlseconds', 'ttls', 'ttl'];

export interface TableLayout {
  readonly separator: string;
  /** The line of the header row, or of the first row if `--columns` names the columns. */
  readonly line: number;
  /** The offset in the text at which the header row, or the first row, starts. */
  readonly offset: number;
  /** The lines above the header row, except for blank lines and the `sep=` line. */
  readonly titles: readonly TextLine[];
}

interface TextLine {
  readonly line: number;
  readonly offset: number;
  readonly text: string;
}

export interface Column {
  readonly index: number;
  readonly isBase64: boolean;
}

export interface Columns {
  readonly key: Column;
  readonly value: Column;
  readonly ttl: { readonly index: number; readonly unitMs: number } | null;
}

/**
 * Returns a member or column name without case and word separators, so that `ttlMs`, `TTL_MS` and `TTL (ms)` are equal.
 */
export function normalizeName(name: string): string {
  return name.toLowerCase().replace(/[\s_()-]/g, '');
}

/** Splits one line well enough to recognise a header. The rows themselves are parsed by csv-parse. */
export function splitLine(line: string, separator: string): string[] {
  const masked = line.replace(/"([^"]*)"/g, (_, content: string) => content.replaceAll(separator, '\0'));
  return masked.split(separator).map((cell) => cell.replaceAll('\0', separator).trim());
}

/** Returns whether `line` is a header row with the default column names. */
export function isHeader(line: string): boolean {
  return SEPARATORS.some((separator) => namesKeyAndValue(splitLine(line, separator), {}));
}

/** Returns whether `line` has several fields. */
export function hasSeparator(line: string): boolean {
  return SEPARATORS.some((separator) => line.includes(separator));
}

/**
 * Finds the separator and the header row of a CSV or TSV text.
 * @throws InputError if there is no header row or the separator is ambiguous.
 */
export function findLayout(text: string, options: InputOptions): TableLayout {
  const lines = [...filledLines(text.slice(0, HEAD_LENGTH))];
  const declared = SEPARATOR_LINE.exec(lines[0]?.text ?? '')?.[1];
  if (declared !== undefined) lines.shift();
  const known = options.separator ?? declared ?? (options.format === 'tsv' ? '\t' : undefined);
  const candidates = known === undefined ? SEPARATORS : [known];
  const { columns } = options;
  for (const [index, { line, offset, text: row }] of lines.entries()) {
    const [separator, other] = candidates.filter((one) => {
      const cells = splitLine(row, one);
      if (columns === undefined) return namesKeyAndValue(cells, options);
      return known !== undefined || cells.length === columns.length;
    });
    if (separator !== undefined && other === undefined) {
      return { separator, line, offset, titles: lines.slice(0, index) };
    }
    if (separator !== undefined) {
      throw new InputError(line, `the separator may be '${separator}' or '${other}'; specify it with --separator`);
    }
    if (columns !== undefined) {
      const problem = `the first row does not have the ${counted(columns.length, 'field')} of --columns`;
      throw new InputError(line, `${problem}; remove a title, or specify --separator`);
    }
  }
  const wanted = `${quoted(options.keyColumn ?? 'key')} and ${quoted(options.valueColumn ?? 'value')}`;
  throw new InputError(
    lines[0]?.line ?? 1,
    `no header row has the columns ${wanted}${known === undefined ? '' : `, separated by '${known}'`}; ` +
      'name other headers with --key-column and --value-column, or pass --columns key,value if there is no header ' +
      '(for keyval scan, use --output ndjson)',
  );
}

function* filledLines(text: string): Generator<TextLine> {
  let line = 0;
  for (const match of text.matchAll(/([^\r\n]*)(?:\r\n?|\n|$)/g)) {
    line += 1;
    const content = match[1] as string;
    if (/[^\s,;|"]/.test(content)) yield { line, offset: match.index, text: content };
  }
}

function indexesOf(header: readonly string[], names: readonly string[]): number[] {
  return header.flatMap((cell, index) => (names.includes(normalizeName(cell)) ? [index] : []));
}

function keyIndexes(header: readonly string[], { keyColumn }: InputOptions): number[] {
  if (keyColumn !== undefined) return indexesOf(header, [normalizeName(keyColumn)]);
  const found = indexesOf(header, KEY_NAMES);
  return found.length > 0 ? found : indexesOf(header, ['name']);
}

function valueIndexes(header: readonly string[], { valueColumn }: InputOptions): number[] {
  return indexesOf(header, valueColumn === undefined ? VALUE_NAMES : [normalizeName(valueColumn)]);
}

function namesKeyAndValue(header: readonly string[], options: InputOptions): boolean {
  return keyIndexes(header, options).length > 0 && valueIndexes(header, options).length > 0;
}

/**
 * Finds the key, value and TTL columns in a header row.
 * @throws InputError if a column is missing or ambiguous.
 */
export function findColumns(header: readonly string[], line: number, options: InputOptions): Columns {
  const single = (role: string, [index, other]: readonly number[]): number | undefined => {
    if (index === undefined || other === undefined) return index;
    throw new InputError(line, `columns ${index + 1} and ${other + 1} may both hold the ${role}; rename one of them`);
  };
  const required = (role: string, indexes: readonly number[]): Column => {
    const index = single(role, indexes);
    if (index === undefined) throw new InputError(line, `no column is named '${role}'`);
    return { index, isBase64: /^(key|value)64$|base64$/.test(normalizeName(header[index] as string)) };
  };
  const key = required('key', keyIndexes(header, options));
  const value = required('value', valueIndexes(header, options));
  const ttlIndexes = indexesOf(header, TTL_NAMES).filter((index) => index !== key.index && index !== value.index);
  const index = single('TTL', ttlIndexes);
  if (index === undefined) return { key, value, ttl: null };
  const name = normalizeName(header[index] as string);
  if (name === 'ttl') throw new InputError(line, "the column 'ttl' has no unit; rename it to ttlMs or ttlSeconds");
  return { key, value, ttl: { index, unitMs: name === 'ttlms' ? 1 : 1000 } };
}
