/**
 * Validates options objects at run time against a table of option names and types. Unknown names are errors, because a
 * typo such as `fenc` for `fence` would otherwise silently change behaviour. An option whose value is undefined is
 * treated as absent.
 */
import { nearest } from './nearest.ts';
import { redactCredentials } from './secret.ts';

/** The expected type of an option's value. */
export interface Kind {
  /** The type's description for error messages, such as 'a number'. */
  readonly words: string;
  readonly accepts: (value: unknown) => boolean;
}

/** Maps every option of `T`, including the optional ones, to its expected type. */
export type Kinds<T> = { readonly [K in keyof T]-?: Kind };

/** Accepts any value, for options that the caller validates itself. */
export const anything: Kind = { words: 'anything', accepts: () => true };
export const number: Kind = { words: 'a number', accepts: (value) => typeof value === 'number' };
export const flag: Kind = { words: 'true or false', accepts: (value) => typeof value === 'boolean' };
export const text: Kind = { words: 'a string', accepts: (value) => typeof value === 'string' };
export const bigint: Kind = { words: 'a bigint', accepts: (value) => typeof value === 'bigint' };
export const bytes: Kind = {
  words: 'a string or a Uint8Array',
  accepts: (value) => typeof value === 'string' || value instanceof Uint8Array,
};
export const texts: Kind = {
  words: 'a list of strings',
  accepts: (value) => Array.isArray(value) && value.every((one) => typeof one === 'string'),
};
/** Checks for an AbortSignal by its properties instead of with `instanceof`, because it may come from another realm. */
export const signal: Kind = {
  words: 'an AbortSignal',
  accepts: (value) => {
    const { aborted, addEventListener } = (value ?? {}) as Partial<AbortSignal>;
    return typeof aborted === 'boolean' && typeof addEventListener === 'function';
  },
};

export class OptionTable<T extends object> {
  readonly #method: string;
  readonly #kinds: ReadonlyMap<string, Kind>;

  /** @param method The name of the method that takes these options, for error messages. */
  constructor(method: string, kinds: Kinds<NoInfer<T>>) {
    this.#method = method;
    this.#kinds = new Map(Object.entries<Kind>(kinds));
  }

  /** Validates an options object. Returns an error message, or null if the options are valid. */
  validate(options: T): string | null {
    if (typeof options !== 'object' || options === null) return this.#notAnObjectMessage(options);
    let isEmpty = true;
    for (const name in options) {
      isEmpty = false;
      const value = options[name];
      if (value === undefined) continue;
      const kind = this.#kinds.get(name);
      if (kind === undefined) return this.#unknownOptionMessage(name);
      if (!kind.accepts(value)) return `${this.#method}: ${name} must be ${kind.words}, got ${describeValue(value)}`;
    }
    // A lock or an empty array passed by mistake has no enumerable properties and would otherwise be accepted.
    return isEmpty && classOf(options) !== undefined ? this.#notAnObjectMessage(options) : null;
  }

  #notAnObjectMessage(value: unknown): string {
    return `${this.#method}: options must be an object, got ${describeValue(value)}`;
  }

  #unknownOptionMessage(name: string): string {
    const names = [...this.#kinds.keys()];
    const near = nearest(name, names) ?? nearest(`${name}Ms`, names); // Users often omit the unit suffix.
    const hint = near === null ? `valid options: ${names.join(', ')}` : `did you mean ${near}?`;
    return `${this.#method}: unknown option '${name}'; ${hint}`;
  }
}

/** Returns the name of an object's class, or undefined for a plain object from any realm. */
function classOf(value: object): string | undefined {
  if (Array.isArray(value)) return 'Array';
  const name = value.constructor?.name;
  return name === 'Object' || name === '' ? undefined : name;
}

/** The maximum number of characters of a string value that an error message quotes. */
const QUOTED_LENGTH_MAX = 64;
/** A longer string is not searched for credentials, because that takes quadratic time in the worst case. */
const REDACTED_LENGTH_MAX = 4096;

/** Describes a value for an error message. Strings are truncated, and credentials in URLs are removed. */
export function describeValue(value: unknown): string {
  if (typeof value === 'string')
    return value.length > REDACTED_LENGTH_MAX ? quoteStart(value) : quoteText(redactCredentials(value));
  if (typeof value === 'bigint') return `${value}n`;
  if (typeof value === 'function') return 'a function';
  if (typeof value !== 'object' || value === null) return String(value);
  const name = classOf(value);
  if (name === undefined) return 'an object';
  return name === 'Array' ? 'a list' : `${/^[AEIOU]/.test(name) ? 'an' : 'a'} ${name}`;
}

/** Quotes the start of a long text, up to the first character after which credentials could follow. */
function quoteStart(text: string): string {
  return `'${text.slice(0, QUOTED_LENGTH_MAX).split(/[:?&]/)[0]}…'`;
}

function quoteText(text: string): string {
  return `'${text.length > QUOTED_LENGTH_MAX ? `${text.slice(0, QUOTED_LENGTH_MAX)}…` : text}'`;
}
