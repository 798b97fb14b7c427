/**
 * Converts input in any format other than NDJSON to rows. The entire input is converted first, so that nothing is
 * stored unless all of it is valid.
 *
 * A CSV file at the limits for bytes and keys takes about 1.2 GiB of memory. A key with two different values is an
 * error, except in `.env` files and listings, where the last value wins.
 */
import { legacyHookDecode, TextDecoder } from '@exodus/bytes/encoding.js';
import { createDecoder, type Decoder, decodeText, EncodingError } from '../../base/text-decoding.ts';
import { KeyvalError } from '../../errors.ts';
import { readConsul } from './consul.ts';
import { readEnv } from './env.ts';
import { readEtcd } from './etcd.ts';
import { readFlatJson } from './flat-json.ts';
import { InputError } from './input-error.ts';
import { LineCounter } from './line-counter.ts';
import { readListing } from './listing.ts';
import type { InputFormat, InputOptions } from './options.ts';
import { RowSet } from './row-set.ts';

export type ConvertedFormat = Exclude<InputFormat, 'ndjson'>;

export interface Conversion {
  readonly format: ConvertedFormat;
  /** A description of the format, encoding and separator that is shown to the user. */
  readonly description: string;
  readonly rows: RowSet;
}

export const formatNames: Readonly<Record<ConvertedFormat, string>> = {
  json: 'a flat JSON object',
  listing: 'a keyval listing',
  consul: 'a Consul export',
  etcd: 'etcd JSON',
  csv: 'CSV',
  tsv: 'TSV',
  env: 'a .env file',
};

/**
 * Parses the input in the given format and returns its validated rows.
 * @throws KeyvalError KV_BAD_REQUEST, with the line and the cause, if the input is malformed or ambiguous.
 */
export async function convert(bytes: Uint8Array, format: ConvertedFormat, options: InputOptions): Promise<Conversion> {
  const rows = new RowSet(options.force === true);
  const decoder = createDecoder(bytes, options.encoding, TextDecoder);
  const details = [decoder.encoding.toUpperCase()];
  let found = format;
  try {
    const text = decodeInput(bytes, decoder);
    if (format === 'listing') readListing(text, rows);
    else if (format === 'json') readFlatJson(text, rows);
    else if (format === 'consul') readConsul(text, rows, options.format === undefined);
    else if (format === 'etcd') readEtcd(text, rows);
    else if (format === 'env') readEnv(text, rows);
    else {
      const separator = (await import('./table.ts')).readTable(text, rows, options);
      found = separator === '\t' ? 'tsv' : 'csv';
      if (found === 'csv') details.push(`separated by '${separator}'`);
    }
  } catch (cause) {
    if (!(cause instanceof InputError)) throw cause;
    const text = `cannot read the input as ${formatNames[format]}, so nothing was stored: ${cause.message}`;
    throw new KeyvalError('KV_BAD_REQUEST', text, { cause });
  }
  if (format === 'consul' || format === 'etcd') details.push('base64 decoded');
  return { format: found, description: `${formatNames[found]} (${details.join(', ')})`, rows };
}

/**
 * Decodes the input. A legacy encoding is never guessed, because most bytes are valid in all of them.
 * @throws InputError with the first line that has a NUL character or cannot be decoded.
 */
function decodeInput(bytes: Uint8Array, decoder: Decoder): string {
  try {
    return decodeText(bytes, decoder);
  } catch (error) {
    if (!(error instanceof EncodingError)) throw error;
    const lossy = legacyHookDecode(bytes, decoder.encoding);
    const line = new LineCounter(lossy).lineAt(lossy.search(/[\0\ufffd]/));
    const fix = 'or specify its encoding, for example --encoding windows-1252 or --encoding utf-16le';
    throw new InputError(line, `the text ${error.message}, ${fix}`);
  }
}
