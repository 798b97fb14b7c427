/**
 * The value types of configuration options, such as durations, sizes and addresses. Each type defines how to parse a
 * value from the command line or the environment, a valibot schema that validates it, the equivalent JSON Schema, and a
 * description for the help text.
 */
import { resolve } from 'node:path';
import * as v from 'valibot';
import { parseAddress } from '../../base/address.ts';
import { JOIN_RULE, parseJoinSource } from '../../base/join-source.ts';
import { parseByteSize, parseDurationMs } from '../../base/quantities.ts';
import { splitEndpoints } from '../../client/input/endpoints.ts';
import { INVALID_NODE_STORE_TEXT, NO_STORE, parseStoreUrl, STORE_URL_SYNTAX } from '../../durable/store-url.ts';
import type { Completes } from '../shared/command-line.ts';

export type Setting = string | number | boolean | readonly string[];

export type JsonSchema = Readonly<Record<string, unknown>>;

export interface Kind {
  readonly isFlag: boolean;
  /** True if repeating the option on the command line concatenates the values. Otherwise the last value wins. */
  readonly isList: boolean;
  /**
   * Resolves a relative path, which may be embedded in a larger value such as `sqlite:PATH`, against `folder`. That is
   * the directory of the configuration file, or the working directory.
   */
  readonly resolvePath?: (value: string, folder: string) => string;
  /** The suggestions for the value in shell completion. */
  readonly completes: Completes;
  /** A short description of the allowed values for the help text. Empty if the option's description is sufficient. */
  readonly rule: string;
  /**
   * Converts text from the command line or the environment to the JSON value that a configuration file would contain.
   * `schema` validates the result.
   */
  ofText(text: string): unknown;
  /**
   * Validates and converts a value. Its error messages are appended to the option name, and `%` in them is replaced by
   * the invalid value.
   */
  readonly schema: v.GenericSchema<unknown, Setting>;
  readonly jsonSchema: JsonSchema;
}

/** Resolves any relative path in an option's value against `folder`. Other values are returned unchanged. */
export function resolvePaths({ resolvePath }: Kind, value: Setting, folder = '.'): Setting {
  return resolvePath === undefined ? value : resolvePath(value as string, folder);
}

const plain = {
  isFlag: false,
  isList: false,
  completes: 'nothing',
  ofText: (value: string): unknown => value,
} as const;

/** Returns the schema of a string that `parse` accepts by returning anything but null. */
function parsedBy(parse: (text: string) => unknown, message: string): v.GenericSchema<unknown, string> {
  return v.pipe(
    v.string(message),
    v.check((found) => parse(found) !== null, message),
  );
}

function nonEmptyString(message: string): v.GenericSchema<unknown, string> {
  return v.pipe(v.string(message), v.minLength(1, message));
}

const NON_EMPTY_STRING: JsonSchema = { type: 'string', minLength: 1 };

export function text(rule: string, form: RegExp): Kind {
  const message = ` must be ${rule}, got %`;
  const schema = v.pipe(v.string(message), v.regex(form, message));
  return { ...plain, rule, schema, jsonSchema: { type: 'string', pattern: form.source } };
}

/** Returns the option type for a file path. */
export function path(): Kind {
  const schema = nonEmptyString(' must be a file path, got %');
  const resolvePath = (value: string, folder: string): string => resolve(folder, value);
  return { ...plain, resolvePath, completes: 'files', rule: '', schema, jsonSchema: NON_EMPTY_STRING };
}

/** Returns the option type for a directory path. The keyword `noPath` is accepted to mean no directory. */
export function directory(noPath: string): Kind {
  const schema = nonEmptyString(` must be a directory path or ${noPath}, got %`);
  const resolvePath = (value: string, folder: string): string => (value === noPath ? value : resolve(folder, value));
  return { ...path(), resolvePath, rule: `a path, or ${noPath}`, schema };
}

/**
 * Returns the option type for the URL of a durable store. Its error message omits the invalid value, which may contain
 * a password.
 */
export function storeUrl(): Kind {
  const resolvePath = (value: string, folder: string): string => {
    const store = parseStoreUrl(value);
    return store?.kind === 'local' ? `sqlite:${resolve(folder, store.path)}` : value;
  };
  return {
    ...plain,
    rule: `${STORE_URL_SYNTAX}, or ${NO_STORE}`,
    resolvePath,
    schema: parsedBy((text) => (text === NO_STORE ? text : parseStoreUrl(text)), INVALID_NODE_STORE_TEXT),
    jsonSchema: { type: 'string', pattern: `^(${NO_STORE}$|sqlite:.|postgres(ql)?://)` },
  };
}

const ADDRESS_RULE = 'host, host:port or [v6]:port';
const addressSchema = parsedBy(parseAddress, `: % is not a valid address; expected ${ADDRESS_RULE}`);

/** The JSON Schema requires only a non-empty string. The syntax is validated when the configuration is loaded. */
export function address(): Kind {
  return { ...plain, rule: ADDRESS_RULE, schema: addressSchema, jsonSchema: NON_EMPTY_STRING };
}

/** Returns the option type for a list of addresses, written as an array or a comma-separated string. */
export function addresses(): Kind {
  return listOf(`comma-separated ${ADDRESS_RULE}`, addressSchema);
}

/**
 * Returns the option type for `--join`: a list of addresses, DNS names and multicast groups through which a node
 * discovers other nodes.
 */
export function joinSources(): Kind {
  return listOf(`comma-separated ${JOIN_RULE}`, parsedBy(parseJoinSource, `: % is not ${JOIN_RULE}`));
}

/**
 * Returns the option type for a list of non-empty strings. The code that uses the option validates the entries further.
 */
export function list(rule: string): Kind {
  return listOf(rule, nonEmptyString(' must contain only non-empty strings, got %'));
}

function listOf(rule: string, entry: v.GenericSchema<unknown, string>): Kind {
  return {
    ...plain,
    isList: true,
    rule,
    schema: v.pipe(
      v.unknown(),
      v.transform(entriesOf),
      v.array(entry, ' must be an array or a comma-separated string, got %'),
    ),
    jsonSchema: { type: ['array', 'string'], items: NON_EMPTY_STRING, minLength: 1 },
  };
}

function entriesOf(found: unknown): unknown {
  return typeof found === 'string' ? splitEndpoints(found) : found;
}

export function integerRange(min: number, max: number, meaning?: string): Kind {
  const rule = `${min} to ${max}`;
  const words = `an integer from ${rule}${meaning === undefined ? '' : ` (${meaning})`}`;
  return number(words, rule, (found) => found >= min && found <= max, {
    type: 'integer',
    minimum: min,
    maximum: max,
  });
}

export function powerOfTwo(max: number): Kind {
  const powers = Array.from({ length: Math.log2(max) + 1 }, (_, power) => 2 ** power);
  const rule = `power of two from 1 to ${max}`;
  return number(`a ${rule}`, rule, (found) => powers.includes(found), { enum: powers });
}

function number(words: string, rule: string, allows: (found: number) => boolean, jsonSchema: JsonSchema): Kind {
  const message = ` must be ${words}, got %`;
  return {
    ...plain,
    rule,
    ofText: (found) => (/^\d+$/.test(found) ? Number(found) : found),
    schema: v.pipe(
      v.number(message),
      v.check((found) => Number.isInteger(found) && allows(found), message),
    ),
    jsonSchema,
  };
}

/** Returns the option type for a size, written as a number of bytes or as a string with a unit, such as `64M`. */
export function size(): Kind {
  return quantity({
    words: 'a size in bytes (such as 512K, 64M or 1.5G)',
    rule: 'bytes, or 512K, 64M, 1.5G',
    read: parseByteSize,
    min: 0,
    units: '[KMGkmg]?',
  });
}

/**
 * Returns the option type for a duration, written as a number of milliseconds or as a string with a unit, such as
 * `1.5s`.
 */
export function time(min: number): Kind {
  return quantity({
    words: `a duration of at least ${min} ms (such as 250ms, 1.5s, 10m or 1h)`,
    rule: 'milliseconds, or 1.5s, 10m, 1h',
    read: parseDurationMs,
    min,
    units: '(|ms|s|m|h|d)',
  });
}

interface Quantity {
  readonly words: string;
  readonly rule: string;
  readonly read: (text: string) => number | null;
  readonly min: number;
  /** A regular expression for the unit suffix, used in the JSON Schema. */
  readonly units: string;
}

function quantity({ words, rule, read, min, units }: Quantity): Kind {
  const message = ` must be ${words}, got %`;
  const amount = (found: unknown): number => {
    const count = typeof found === 'string' ? read(found) : found;
    return Number.isSafeInteger(count) && (count as number) >= min ? (count as number) : Number.NaN;
  };
  return {
    ...plain,
    rule,
    schema: v.pipe(
      v.unknown(),
      v.check((found) => !Number.isNaN(amount(found)), message),
      v.transform(amount),
    ),
    jsonSchema: {
      type: ['integer', 'string'],
      minimum: min,
      maximum: Number.MAX_SAFE_INTEGER,
      pattern: `^\\d+(\\.\\d+)?${units}$`,
    },
  };
}

export function choice(choices: readonly string[]): Kind {
  const rule = choices.join(', ');
  return {
    ...plain,
    completes: choices,
    rule,
    schema: v.picklist(choices, ` must be one of ${rule}, got %`),
    jsonSchema: { enum: choices },
  };
}

/** Returns the option type for a boolean flag. In environment variables it accepts `1`, `true`, `0` and `false`. */
export function onOff(): Kind {
  return {
    ...plain,
    isFlag: true,
    rule: 'true or false',
    ofText: (found) => ({ 1: true, true: true, 0: false, false: false })[found] ?? found,
    schema: v.boolean(' must be true or false, got %'),
    jsonSchema: { type: 'boolean' },
  };
}
