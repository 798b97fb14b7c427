/**
 * The input of an import as a stream of NDJSON lines. NDJSON passes through, whatever its size. Every other format is
 * read into memory, validated and converted before the first line is returned.
 */
import { createHash } from 'node:crypto';
import { legacyHookDecode } from '@exodus/bytes/encoding.js';
import { mebibytesText } from '../../base/quantities.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { countText } from '../bulk/progress.ts';
import { RowLines } from '../bulk/row-lines.ts';
import { Base64Evidence } from './base64-text.ts';
import { type Conversion, type ConvertedFormat, convert, formatNames } from './convert.ts';
import { detectFormat, SAMPLE_LENGTH } from './detect.ts';
import { hasTableOptions, type InputFormat, type InputOptions } from './options.ts';
import { rejectRedisFiles } from './redis/files.ts';

/** The maximum size of an input that needs conversion. It is large enough for the largest value in base64. */
export const CONVERTED_BYTES_MAX: number = 128 * 1024 * 1024;

/** The magic numbers of binary files that users may try to import, each with its error message. */
const BINARY_FILES: readonly (readonly [start: RegExp, problem: string])[] = [
  [/^1f8b/, 'is compressed with gzip; pipe it through gunzip'],
  [/^(504b0304|d0cf11e0)/, 'is a spreadsheet or a ZIP archive; save the sheet as CSV'],
  [/^(fffe0000|0000feff)/, 'is in UTF-32; save it as UTF-8'],
];
const NUL_PROBLEM =
  'starts with a NUL character, as UTF-16 without a byte order mark does; save it as UTF-8, or pass --encoding utf-16le or utf-16be';

export interface Input {
  readonly path: string;
  /** The file size in bytes, or null for a pipe or a device, which can be read only once. */
  readonly size: number | null;
  open(start: number): AsyncIterable<Uint8Array>;
}

export class ImportSource {
  readonly #input: Input;
  readonly #options: InputOptions;
  readonly #report: (message: string) => void;
  readonly #lines: RowLines;
  /** The input chunks that have been read so far and are still buffered. */
  #chunks: Uint8Array[] = [];
  #length = 0;
  #rest: AsyncIterator<Uint8Array> | null = null;
  #prepared: Promise<void> | null = null;
  #conversion: Conversion | null = null;

  /** `report` prints messages about the detected format and about data that was left out. */
  constructor(input: Input, options: InputOptions, report: (message: string) => void) {
    this.#input = input;
    this.#options = options;
    this.#report = report;
    this.#lines = new RowLines(options.encoding);
  }

  get format(): InputFormat {
    return this.#conversion?.format ?? 'ndjson';
  }

  /** Whether the input is a JSON array of NDJSON rows that has no closing bracket. */
  get isCutShort(): boolean {
    return this.#lines.isCutShort;
  }

  /** Maps a line number of the NDJSON output to its position in the original input, such as `line 17`. */
  locate(line: number): string {
    return this.#conversion === null ? `${this.#lines.unit} ${line}` : `line ${this.#conversion.rows.sourceLine(line)}`;
  }

  /** Returns the size and SHA-256 of the converted text, or null for NDJSON. Call `prepare` first. */
  measureConversion(): { readonly bytes: number; readonly digest: string } | null {
    if (this.#conversion === null) return null;
    const hash = createHash('sha256');
    let bytes = 0;
    for (const chunk of this.#conversion.rows.toNdjson()) {
      hash.update(chunk);
      bytes += chunk.length;
    }
    return { bytes, digest: hash.digest('hex') };
  }

  /**
   * Detects the format and converts the input. Repeated calls return the same promise.
   * @throws KeyvalError if the input cannot be imported.
   */
  prepare(): Promise<void> {
    this.#prepared ??= this.#prepare().catch(async (error: unknown) => {
      await this.#rest?.return?.();
      throw error;
    });
    return this.#prepared;
  }

  /** Returns the NDJSON text after its first `offset` bytes. Only a file can be read from an offset. */
  async *read(offset: number): AsyncGenerator<Uint8Array> {
    await this.prepare();
    if (this.#conversion !== null) {
      let skip = offset;
      for (const chunk of this.#conversion.rows.toNdjson()) {
        if (skip < chunk.length) yield chunk.subarray(skip);
        skip = Math.max(0, skip - chunk.length);
      }
    } else if (this.#input.size === null) yield* this.#lines.of(this.#replay());
    else {
      this.#chunks = [];
      await this.#rest?.return?.();
      yield* this.#lines.fromOffset(offset, (start) => this.#input.open(start));
    }
  }

  async #prepare(): Promise<void> {
    const options = this.#options;
    const format = options.format ?? (hasTableOptions(options) ? 'csv' : await this.#detect());
    if (hasTableOptions(options) && format !== 'csv' && format !== 'tsv') {
      throw usage(
        `--separator, --quoting, --columns, --key-column and --value-column apply to CSV and TSV, not to ${format}`,
      );
    }
    if (format === 'ndjson') {
      if (options.encoding === undefined || options.encoding.startsWith('utf-')) return;
      throw usage('NDJSON must be in UTF-8 or UTF-16; convert it with iconv, or pass --format listing');
    }
    this.#conversion = await convert(await this.#readAll(format), format, options);
    const { description, rows } = this.#conversion;
    const keys = countText(rows.size, 'key');
    this.#report(`${options.format === undefined ? 'detected' : 'read'} ${description} with ${keys}`);
    for (const remark of rows.remarks) this.#report(remark);
  }

  async #detect(): Promise<InputFormat> {
    for (let examined = 0; ;) {
      const isFinal = !(await this.#readChunk()) || this.#length > CONVERTED_BYTES_MAX;
      // A long first entry is examined again only when the text has doubled, which keeps the total time linear.
      if (!isFinal && (this.#length < 4 || (examined > SAMPLE_LENGTH && this.#length < 2 * examined))) continue;
      examined = this.#length;
      const bytes = Buffer.concat(this.#chunks);
      rejectBinary(bytes, this.#options);
      // The format's reader reports invalid bytes. The last character may be incomplete, so it is left out.
      const head = legacyHookDecode(bytes, this.#options.encoding).replace(/\ufffd$/, '');
      const format = detectFormat(head, this.#input.path, isFinal);
      if (format === 'ndjson' && hasBase64Values(head.slice(0, SAMPLE_LENGTH))) {
        this.#report(
          "the first values look like base64 and are stored as they are; to decode them, rename 'value' to 'value64', " +
            'or pass --format consul or --format etcd; --format ndjson turns this warning off',
        );
      }
      if (format !== null) return format;
    }
  }

  /** Reads the next chunk of the input into the buffer. Returns false at the end of the input. */
  async #readChunk(): Promise<boolean> {
    this.#rest ??= this.#input.open(0)[Symbol.asyncIterator]();
    const next = await this.#rest.next();
    if (next.done === true) return false;
    this.#chunks.push(next.value);
    this.#length += next.value.length;
    return true;
  }

  async #readAll(format: ConvertedFormat): Promise<Buffer> {
    do {
      if (Math.max(this.#input.size ?? 0, this.#length) <= CONVERTED_BYTES_MAX) continue;
      const limit = `${mebibytesText(CONVERTED_BYTES_MAX)}, the limit for ${formatNames[format]}`;
      const fix = 'split it, or use NDJSON as keyval export writes it, which has no limit';
      throw new KeyvalError('KV_TOO_LARGE', `the input is larger than ${limit}, so nothing was stored; ${fix}`);
    } while (await this.#readChunk());
    const bytes = Buffer.concat(this.#chunks.splice(0));
    rejectBinary(bytes, this.#options);
    return bytes;
  }

  async *#replay(): AsyncGenerator<Uint8Array> {
    try {
      do yield* this.#chunks.splice(0);
      while (await this.#readChunk());
    } finally {
      await this.#rest?.return?.();
    }
  }
}

function rejectBinary(bytes: Buffer, { redisDatabase, encoding }: InputOptions): void {
  rejectRedisFiles(bytes, redisDatabase);
  const startsWithNul = legacyHookDecode(bytes.subarray(0, 2), encoding).includes('\0');
  const known = BINARY_FILES.find(([start]) => start.test(bytes.toString('hex', 0, 4)))?.[1];
  const problem = known ?? (startsWithNul ? NUL_PROBLEM : undefined);
  if (problem !== undefined) throw new KeyvalError('KV_BAD_REQUEST', `nothing was stored: the input ${problem}`);
}

/**
 * Returns true if all values in the sample look like base64, as in a Consul or etcd export whose identifying fields
 * were removed.
 */
function hasBase64Values(sample: string): boolean {
  const evidence = new Base64Evidence();
  for (const [, value = ''] of sample.matchAll(/"value"\s*:\s*"([^"]*)"/g)) evidence.add(value);
  return evidence.isConvincing;
}
