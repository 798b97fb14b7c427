/** The options of `keyval import` that specify how its input is read. */

import { TextDecoder } from '@exodus/bytes/encoding.js';
import { DATABASE_PREFIXES } from '../../base/redis-databases.ts';
import { usage } from '../../errors.ts';
import { flag, type OptionTable, valueOption } from '../shared/command-line.ts';
import type { Values } from '../shared/values.ts';

export const inputFormats = ['ndjson', 'json', 'listing', 'consul', 'etcd', 'csv', 'tsv', 'env'] as const;
export type InputFormat = (typeof inputFormats)[number];

const QUOTING = ['on', 'off'] as const;

export interface InputOptions {
  readonly format?: InputFormat | undefined;
  /** A label that `TextDecoder` accepts. */
  readonly encoding?: string | undefined;
  readonly separator?: string | undefined;
  /** Whether double quotes enclose the fields of a table (`on`) or are ordinary characters (`off`). */
  readonly quoting?: 'on' | 'off' | undefined;
  /** The column names of a table that has no header row. */
  readonly columns?: readonly string[] | undefined;
  readonly keyColumn?: string | undefined;
  readonly valueColumn?: string | undefined;
  /** Accept input that is well-formed but looks incomplete or encoded. */
  readonly force?: boolean | undefined;
  readonly redisDatabase?: number | undefined;
}

export const inputOptionTable: OptionTable = {
  format: valueOption(`format of the input: ${inputFormats.join(', ')}`, 'detected', inputFormats),
  encoding: valueOption('character encoding of the input', 'UTF-8, or as its byte order mark says', [
    'utf-8',
    'utf-16le',
    'windows-1252',
  ]),
  separator: valueOption('CSV: the character between fields, or tab', 'detected'),
  quoting: valueOption('CSV: on if double quotes enclose fields, off if they are part of the data', 'on', QUOTING),
  'key-column': valueOption('CSV: header of the column with the keys', 'key'),
  'value-column': valueOption('CSV: header of the column with the values', 'value'),
  columns: valueOption('CSV without a header row: the column names, such as key,value'),
  force: flag('store input as it is, even if it looks incomplete or encoded'),
};

/**
 * Parses the command-line options that describe the input of an import.
 * @throws KeyvalError KV_USAGE if a value is invalid.
 */
export function readInputOptions(values: Values): InputOptions {
  return {
    format: values.oneOf('format', inputFormats),
    encoding: parseEncoding(values.text('encoding')),
    separator: parseSeparator(values.text('separator')),
    quoting: values.oneOf('quoting', QUOTING),
    columns: values.list('columns'),
    keyColumn: values.text('key-column'),
    valueColumn: values.text('value-column'),
    force: values.flag('force'),
    redisDatabase: values.integerInRange('redis-database', 0, DATABASE_PREFIXES.length - 1),
  };
}

export function hasTableOptions({ separator, quoting, columns, keyColumn, valueColumn }: InputOptions): boolean {
  return (separator ?? quoting ?? columns ?? keyColumn ?? valueColumn) !== undefined;
}

function parseEncoding(label: string | undefined): string | undefined {
  try {
    return label === undefined ? undefined : new TextDecoder(label).encoding;
  } catch {
    throw usage(`--encoding must be an encoding such as windows-1252, utf-16le or shift_jis, got '${label}'`);
  }
}

function parseSeparator(text: string | undefined): string | undefined {
  if (text === 'tab' || text === '\\t') return '\t';
  if (text === undefined || /^[^"\r\n]$/.test(text)) return text;
  throw usage(`--separator must be one character other than a quote, or the word tab, got '${text}'`);
}
