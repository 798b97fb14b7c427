/** Collects the validated rows of an import as NDJSON, together with warnings about data that was left out. */
import { isUtf8 } from 'node:buffer';
import { TTL_MS_LIMIT } from '../../bulk/line-reader.ts';
import { KEY_BYTES_MAX, VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { countText } from '../bulk/progress.ts';
import { InputError, quoted } from './input-error.ts';

/** The maximum number of rows in a converted input, which bounds memory use when rows are very short. */
export const ROWS_MAX = 2_000_000;
/** The maximum number of distinct warnings, in case every entry has a different unknown field. */
const REMARKS_MAX = 30;
const CHUNK_LENGTH = 256 * 1024;

export interface Row {
  /** The line of the input on which the row starts. */
  readonly line: number;
  readonly key: string | Buffer;
  readonly value: string | Buffer;
  readonly ttlMs?: number | undefined;
}

export class RowSet {
  readonly #force: boolean;
  readonly #texts: string[] = [];
  readonly #lines: number[] = [];
  readonly #indexByKey: Map<string, number> = new Map();
  readonly #remarks: Map<string, { readonly line: number; count: number }> = new Map();

  /** If `force` is true, suspicious input produces a warning instead of an error. */
  constructor(force: boolean) {
    this.#force = force;
  }

  get size(): number {
    return this.#texts.length;
  }

  /**
   * Adds a row. Each key is stored once, so the result does not depend on the order in which the nodes load the rows.
   * `onConflict` applies to a key that already has another value.
   * @throws InputError if a node would reject the row
   */
  add(row: Row, onConflict: 'reject' | 'replace' = 'reject'): void {
    validate(row);
    const key = member('key', row.key);
    const ttl = row.ttlMs === undefined ? '' : `,"ttlMs":${row.ttlMs}`;
    const text = ['{', key, ',', member('value', row.value), ttl, '}\n'].join('');
    const index = this.#indexByKey.get(key) ?? this.size;
    if (index === ROWS_MAX) {
      throw new InputError(row.line, `the input has more than ${countText(ROWS_MAX)} keys; split it, or use NDJSON`);
    }
    if (index === this.size) this.#indexByKey.set(key, index);
    else if (onConflict === 'replace' || this.#texts[index] === text) {
      this.remark(row.line, 'left out: earlier occurrences of repeated keys');
    } else {
      const problem = `the key ${quoted(row.key.toString())} has another value or TTL on line ${this.#lines[index]}`;
      throw new InputError(row.line, `${problem}; remove one of the two`);
    }
    this.#texts[index] = text;
    this.#lines[index] = row.line;
  }

  /** Records a warning for the user. Identical warnings are merged and counted. */
  remark(line: number, text: string): void {
    const known = this.#remarks.get(text);
    if (known !== undefined) known.count += 1;
    else if (this.#remarks.size < REMARKS_MAX) this.#remarks.set(text, { line, count: 1 });
    else throw new InputError(line, `the input has more than ${REMARKS_MAX} kinds of unknown members; remove them`);
  }

  /**
   * Reports well-formed input that is probably not what the user wants to store. `forced` says what `--force` does.
   * @throws InputError unless `force` is set.
   */
  suspect(line: number, problem: string, fix: string, forced = 'store the input as it is'): void {
    if (!this.#force) throw new InputError(line, `${problem}; ${fix}, or pass --force to ${forced}`);
    this.remark(line, `accepted with --force: ${problem}`);
  }

  get remarks(): string[] {
    return [...this.#remarks].map(
      ([text, { line, count }]) => `${text} (${count === 1 ? '' : `${countText(count)} times, first on `}line ${line})`,
    );
  }

  /** Returns the line of the input that became line `ndjsonLine` of `toNdjson()`. */
  sourceLine(ndjsonLine: number): number {
    return this.#lines[ndjsonLine - 1] as number;
  }

  /** Returns the rows in chunks of complete lines. */
  *toNdjson(): Generator<Buffer> {
    let chunk = '';
    for (const text of this.#texts) {
      chunk += text;
      if (chunk.length < CHUNK_LENGTH) continue;
      yield Buffer.from(chunk);
      chunk = '';
    }
    yield Buffer.from(chunk);
  }
}

function validate({ line, key, value, ttlMs }: Row): void {
  if ([key, value].some((data) => typeof data === 'string' && !data.isWellFormed()))
    throw new InputError(line, 'a string contains half of a surrogate pair');
  const keyBytes = Buffer.byteLength(key);
  if (keyBytes === 0 || keyBytes > KEY_BYTES_MAX) {
    throw new InputError(line, `a key must have 1 to ${countText(KEY_BYTES_MAX)} bytes, got ${countText(keyBytes)}`);
  }
  const valueBytes = Buffer.byteLength(value);
  if (valueBytes > VALUE_BYTES_MAX) {
    const problem = `a value must have at most ${countText(VALUE_BYTES_MAX)} bytes, got ${countText(valueBytes)}`;
    throw new InputError(line, problem);
  }
  if (ttlMs !== undefined && !(Number.isInteger(ttlMs) && ttlMs > 0 && ttlMs < TTL_MS_LIMIT)) {
    throw new InputError(line, `a TTL must be an integer above 0 and below 2^47 ms, got ${ttlMs}`);
  }
}

function member(name: string, data: string | Buffer): string {
  if (typeof data === 'string' || isUtf8(data)) return `"${name}":${JSON.stringify(data.toString())}`;
  return `"${name}64":"${data.toString('base64')}"`;
}
