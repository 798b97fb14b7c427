/**
 * Typed accessors for command-line options. yargs leaves all values as strings and this file parses them, so that an
 * error can name the option and the expected format.
 */
import { parseByteSize, parseDurationMs } from '../../base/quantities.ts';
import { usage } from '../../errors.ts';

/** The output of yargs. `_` holds the operands. Each option is a string, a boolean, or an array if it was repeated. */
export interface RawValues {
  readonly _: readonly string[];
  readonly [name: string]: unknown;
}

export class Values {
  readonly #raw: RawValues;
  readonly #fallbacks: Readonly<Record<string, unknown>>;

  /**
   * `fallbacks` holds the values from the environment and the configuration file. They apply to options that are not on
   * the command line.
   */
  constructor(raw: RawValues, fallbacks: Readonly<Record<string, unknown>> = {}) {
    this.#raw = raw;
    this.#fallbacks = fallbacks;
  }

  /**
   * Returns true if the option was passed on the command line, as opposed to the environment or the configuration file.
   */
  isGiven(name: string): boolean {
    return this.#raw[name] !== undefined;
  }

  /** Throws KV_USAGE if the option was repeated. Use it where ignoring all but the last value would mislead. */
  rejectRepeated(name: string, advice: string): void {
    if (Array.isArray(this.#raw[name])) throw usage(`--${name} can be given only once; ${advice}`);
  }

  flag(name: string): boolean {
    return this.#last(name) === true;
  }

  /** Returns the value of an option as a string. If the option was repeated, the last value wins. */
  text(name: string): string | undefined {
    const value = this.#last(name);
    return typeof value === 'string' ? value : undefined;
  }

  /** Returns every value of an option that may be repeated. Unlike `list`, it does not split a value at commas. */
  texts(name: string): string[] {
    return [this.#raw[name] ?? this.#fallbacks[name]].flat().filter((value) => typeof value === 'string');
  }

  /** Returns the entries of a comma-separated option. If the option was repeated, the lists are concatenated. */
  list(name: string): string[] | undefined {
    const value = this.#raw[name] ?? this.#fallbacks[name];
    if (value === undefined) return undefined;
    return String(value).split(',');
  }

  oneOf<T extends string>(name: string, choices: readonly T[]): T | undefined {
    const text = this.text(name);
    if (text === undefined) return undefined;
    const choice = choices.find((one) => one === text);
    if (choice === undefined) throw usage(`--${name} must be one of ${choices.join(', ')}, got '${text}'`);
    return choice;
  }

  /** Parses an option as a non-negative integer from `min` to `max`. */
  integerInRange(name: string, min = 0, max: number = Number.MAX_SAFE_INTEGER): number | undefined {
    const text = this.text(name);
    if (text === undefined) return undefined;
    const number = /^\d+$/.test(text) ? Number(text) : Number.NaN;
    if (number >= min && number <= max) return number;
    const range = max === Number.MAX_SAFE_INTEGER ? ` of at least ${min}` : ` from ${min} to ${max}`;
    throw usage(`--${name} must be an integer${range}, got '${text}'`);
  }

  /** Parses an option as a bigint with an optional sign. */
  integer(name: string): bigint | undefined {
    const text = this.text(name);
    if (text === undefined) return undefined;
    if (/^[+-]?\d+$/.test(text)) return BigInt(text.replace('+', ''));
    throw usage(`--${name} must be an integer, got '${text}'`);
  }

  /** Parses an option as a key revision in decimal digits. */
  revision(name: string): bigint | undefined {
    const text = this.text(name);
    return text === undefined ? undefined : revisionOf(`--${name}`, text);
  }

  /**
   * Parses a duration such as `250`, `250ms`, `1.5s`, `10m` or `1h` and returns milliseconds. The result must be from
   * `min` to `max`.
   */
  durationMs(name: string, min = 1, max: number = Number.MAX_SAFE_INTEGER): number | undefined {
    const text = this.text(name);
    if (text === undefined) return undefined;
    const found = parseDurationMs(text);
    if (found !== null && found >= min && found <= max) return found;
    const range = max === Number.MAX_SAFE_INTEGER ? `of at least ${min} ms` : `from ${min} to ${max} ms`;
    throw usage(`--${name} must be a duration ${range} (such as 250ms, 1.5s, 10m or 1h), got '${text}'`);
  }

  /** Parses a size such as `1048576`, `1024K` or `1.5G` and returns bytes. The suffixes are powers of 1024. */
  byteSize(name: string): number | undefined {
    const text = this.text(name);
    if (text === undefined) return undefined;
    const found = parseByteSize(text);
    if (found !== null) return found;
    throw usage(`--${name} must be a size in bytes (such as 512K, 64M or 1.5G), got '${text}'`);
  }

  #last(name: string): unknown {
    const value = this.#raw[name] ?? this.#fallbacks[name];
    return Array.isArray(value) ? value.at(-1) : value;
  }
}

/** Parses a key revision in decimal digits. `label` identifies the argument in the error message. */
export function revisionOf(label: string, text: string): bigint {
  if (/^\d{1,20}$/.test(text)) return BigInt(text);
  throw usage(
    `${label} must be a revision as printed by \`get --output json\`, or 0 for a key that does not exist, got '${text}'`,
  );
}
