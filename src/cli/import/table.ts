/** Reads CSV and TSV. `convert` loads this module, and with it csv-parse, on first use. */

import { CsvError, parse } from 'csv-parse/sync';
import { counted } from '../../base/counted.ts';
import { Base64Evidence, decodeBase64 } from './base64-text.ts';
import { InputError, quoted } from './input-error.ts';
import { LineCounter } from './line-counter.ts';
import type { InputOptions } from './options.ts';
import type { RowSet } from './row-set.ts';
import { type Columns, findColumns, findLayout, normalizeName, splitLine, type TableLayout } from './table-layout.ts';

const TOTAL = /^((grand |sub)?total|sum):?$/i;
/** Matches the horizontal rule below the header in Markdown tables and in the output of sqlcmd or sqlite3. */
const RULE = /^\s*:?[-=]{3,}:?\s*$/;
/**
 * Matches the backslash escapes that PostgreSQL, MySQL and `keyval scan` write in TSV. They are not decoded on import.
 */
const BACKSLASH_ESCAPE = /\\[\\nNrtx]/;
/** The separators with which database clients write fields unquoted, whereas spreadsheets quote them as in CSV. */
const SEPARATORS_OF_DATABASES = ['\t', '|'];
const QUOTES_REMOVED =
  'left out: the double quotes around fields; pass --quoting off if they are part of the data, as in the output of sqlite3, mysql or psql, or --quoting on to avoid this warning';

/**
 * Adds the records of a CSV or TSV text to `rows` and returns the separator.
 * @throws InputError if the table is malformed or ambiguous.
 */
export function readTable(text: string, rows: RowSet, options: InputOptions): string {
  if (text.trim() === '') return options.separator ?? ',';
  const layout = findLayout(text, options);
  for (const { line, text: title } of layout.titles) {
    if (!title.startsWith('#') && splitLine(title, layout.separator).filter(Boolean).length > 1) {
      const problem = `a row above the header on line ${layout.line} has several fields, so it may be data or a title`;
      throw new InputError(line, `${problem}; remove it, or move it below the header`);
    }
    rows.remark(line, 'left out: title rows above the header');
  }
  const body = text.slice(layout.offset);
  // Spaces around the fields are padding only if the header row has them too.
  const firstLine = /^[^\r\n]*/.exec(body)?.[0] ?? '';
  const trim = options.columns === undefined && firstLine.split(layout.separator).some((cell) => cell !== cell.trim());
  if (trim) rows.remark(layout.line, 'left out: spaces around unquoted fields, because the header has them too');
  let table = options.columns === undefined ? null : new Table(options.columns, layout.line, rows, options);
  // Only a quoted header proves that the writer quotes fields. Otherwise "a" may be a JSON string with its quotes.
  const isQuotingUncertain =
    options.quoting === undefined &&
    SEPARATORS_OF_DATABASES.includes(layout.separator) &&
    (options.columns !== undefined || !firstLine.includes('"'));
  parseRecords(body, layout, { trim, quoting: options.quoting }, (record, line, hasQuotes) => {
    if (hasQuotes && isQuotingUncertain) rows.remark(line, QUOTES_REMOVED);
    if (table === null) table = new Table(record, line, rows, options);
    else if (record.some((field) => field.trim() !== '')) table.add(record, line);
  });
  table?.finish();
  return layout.separator;
}

function parseRecords(
  body: string,
  { separator, line: firstLine }: TableLayout,
  { trim, quoting }: Pick<InputOptions, 'quoting'> & { readonly trim: boolean },
  onRecord: (record: string[], line: number, hasQuotes: boolean) => void,
): void {
  const bytes = Buffer.from(body);
  // Count lines here, because csv-parse reports the line on which a record ends and counts a quoted CRLF twice.
  const lines = new LineCounter(bytes);
  let start = 0;
  const currentLine = (): number => {
    while (bytes[start] === 0x0a || bytes[start] === 0x0d) start += 1;
    return firstLine - 1 + lines.lineAt(start);
  };
  // If no field starts with a quote, the writer did not use quoting, as is common in TSV, and quotes are data.
  const quotedField = new RegExp(
    `(?:^|\\u{${separator.charCodeAt(0).toString(16)}})${trim ? '[ \\t]{0,256}' : ''}"`,
    'mu',
  );
  const hasQuoting = quoting !== 'off' && quotedField.test(body);
  try {
    parse(bytes, {
      delimiter: separator,
      record_delimiter: ['\r\n', '\n', '\r'],
      quote: hasQuoting ? '"' : false,
      relax_column_count: true,
      skip_empty_lines: true,
      trim,
      on_record: (record: string[], { bytes: end }) => {
        onRecord(record, currentLine(), hasQuoting && bytes.subarray(start, end).includes('"'));
        start = end;
        return null;
      },
    });
  } catch (error) {
    if (!(error instanceof CsvError)) throw error;
    const problem =
      error.code === 'CSV_QUOTE_NOT_CLOSED' ? 'a quoted field has no closing quote' : 'a field has a stray quote';
    const fix = 'enclose the field in quotes and double each quote inside it, or pass --quoting off if quotes are data';
    throw new InputError(currentLine(), `${problem}; ${fix}`);
  }
}

/** Turns the records below one header into rows. */
class Table {
  readonly #header: readonly string[];
  readonly #columns: Columns;
  /** The normalized names of the key column and the value column. */
  readonly #headerNames: readonly string[];
  readonly #rows: RowSet;
  readonly #base64: Base64Evidence = new Base64Evidence();
  /** The indexes of the unused columns whose header is empty. */
  readonly #unnamed: readonly number[];
  /** The sum of the values so far, used to detect a spreadsheet's total row. NaN if a value is not a number. */
  #sum = 0;

  constructor(header: readonly string[], line: number, rows: RowSet, options: InputOptions) {
    this.#header = header;
    this.#columns = findColumns(header, line, options);
    this.#rows = rows;
    const { key, value, ttl } = this.#columns;
    this.#headerNames = [key, value].map(({ index }) => normalizeName(header[index] as string));
    const unused = [...header.keys()].filter((index) => ![key.index, value.index, ttl?.index].includes(index));
    this.#unnamed = unused.filter((index) => header[index] === '');
    const names = unused.flatMap((index) => (header[index] ? [quoted(header[index])] : []));
    if (names.length > 0) rows.remark(line, `left out: the column${names.length > 1 ? 's' : ''} ${names.join(', ')}`);
  }

  add(record: readonly string[], line: number): void {
    this.#validateShape(record, line);
    const { key, value } = this.#columns;
    const keyText = record[key.index] as string;
    const valueText = record[value.index] as string;
    const rows = this.#rows;
    if (this.#isHeader(record)) rows.suspect(line, 'the row repeats the column names', 'remove it');
    if (RULE.test(keyText) && RULE.test(valueText)) rows.suspect(line, 'the row is a horizontal rule', 'remove it');
    if (/^'.*'$/s.test(keyText)) {
      rows.suspect(line, 'a key is in single quotes, which CSV treats as data', 'use double quotes');
    }
    if (keyText !== keyText.trim()) rows.suspect(line, 'a key starts or ends with white space', 'remove the space');
    if (keyText.startsWith('#')) rows.suspect(line, 'a key starts with #, so the row may be a comment', 'remove it');
    if (TOTAL.test(keyText) && (valueText === '' || Math.abs(Number(valueText) - this.#sum) < 0.005)) {
      rows.suspect(line, 'the row looks like the totals row of a spreadsheet', 'remove it');
    }
    this.#sum += Number(valueText);
    if (BACKSLASH_ESCAPE.test(valueText)) rows.remark(line, 'backslash sequences such as \\n are stored as they are');
    if (valueText !== valueText.trim()) rows.remark(line, 'white space at the start or end of a value is stored');
    if (!value.isBase64) this.#base64.add(valueText);
    rows.add({
      line,
      key: key.isBase64 ? decodeBase64(keyText, 'the key', line) : keyText,
      value: value.isBase64 ? decodeBase64(valueText, `the value of ${quoted(keyText)}`, line) : valueText,
      ttlMs: this.#readTtl(record, line),
    });
  }

  finish(): void {
    if (!this.#base64.isConvincing) return;
    const fix = 'name the column value64 to decode them';
    this.#rows.suspect(this.#rows.sourceLine(1), 'every value looks like base64', fix);
  }

  #validateShape(record: readonly string[], line: number): void {
    const expected = this.#header.length;
    if (record.length !== expected) {
      const fix = record.length > expected ? 'quote fields that contain the separator' : 'complete or remove the row';
      throw new InputError(line, `expected ${counted(expected, 'field')}, got ${record.length}; ${fix}`);
    }
    for (const index of this.#unnamed) {
      if (record[index] === '') continue;
      if (index === this.#columns.value.index + 1) {
        const problem = 'the column after the value has no header, so it may hold the rest of an unquoted value';
        this.#rows.suspect(line, problem, 'quote the value or name the column');
      }
      this.#rows.remark(line, 'left out: fields in columns that have no header');
    }
  }

  /**
   * Returns true if a record repeats the header. The names may be in any column, because concatenated files can order
   * their columns differently.
   */
  #isHeader(record: readonly string[]): boolean {
    return this.#headerNames.every((name) => record.some((field) => normalizeName(field) === name));
  }

  #readTtl(record: readonly string[], line: number): number | undefined {
    const { ttl } = this.#columns;
    const text = ttl === null ? '' : (record[ttl.index] as string).trim();
    if (ttl === null || text === '') return undefined;
    // Accept 60000.0, which pandas writes in a column with empty cells, but not 60.000, which may mean 60,000.
    if (/^\d+(\.00?)?$/.test(text)) return Number(text) * ttl.unitMs;
    throw new InputError(line, `a TTL must be empty or consist of digits only, got ${quoted(text)}`);
  }
}
