/** Warns about a schema that silently changes data: it drops stored fields, or generates a new value on each read. */
import { types } from 'node:util';
import { type KeyvalError, usage } from '../../errors.ts';
import type { Key } from '../input/key-buffer.ts';
import { formatKey } from '../input/key-in-errors.ts';
import { notifyAll } from '../locks/listeners.ts';

export type Warn = (warning: KeyvalError) => void;
type Read = (bytes: Uint8Array) => Promise<[stored: unknown, output: unknown]>;

/** How a schema's output differs from the stored value. All elements of an array share the path `*`. */
interface Difference {
  /** The path of the first field that the output lacks. */
  dropped?: string;
  /** By path, the first primitive or time that the schema has added or replaced. */
  readonly produced: Map<string, unknown>;
}

const CONSEQUENCES = {
  drops: 'writing the result back erases it; retain unknown fields, as z.looseObject does',
  generates: 'each read returns a different value; parse the value before you write it',
} as const;
const DEPTH_MAX = 16;
const SAMPLES_MAX = 64;
const SAMPLE_BYTES_MAX: number = 256 * 1024;
/** By client and schema, because an application may create a namespace for each request. */
const instances = new WeakMap<Warn, WeakMap<object, SchemaWarnings>>();

export class SchemaWarnings {
  readonly #warn: Warn;
  readonly #reported: Set<string> = new Set();
  /** By path, the first value that the schema produced and a way to read it again, or null once that has been done. */
  readonly #samples: Map<string, { readonly value: unknown; reread(): Promise<Difference> } | null> = new Map();

  static of(warn: Warn, schema: object): SchemaWarnings {
    const bySchema = instances.get(warn) ?? new WeakMap<object, SchemaWarnings>();
    const warnings = bySchema.get(schema) ?? new SchemaWarnings(warn);
    instances.set(warn, bySchema.set(schema, warnings));
    return warnings;
  }

  private constructor(warn: Warn) {
    this.#warn = warn;
  }

  /** Checks a read of `bytes`, which the codec has decoded to `stored` and the schema has turned into `output`. */
  check(key: Key, bytes: Uint8Array, stored: unknown, output: unknown, read: Read): void {
    const { dropped, produced } = compare(stored, output);
    if (dropped !== undefined) this.#report('drops', dropped, key);
    for (const [path, value] of produced) {
      const sample = this.#samples.get(path);
      if (sample === undefined && this.#samples.size < SAMPLES_MAX && bytes.length <= SAMPLE_BYTES_MAX) {
        const copy = new Uint8Array(bytes);
        this.#samples.set(path, { value, reread: async () => compare(...(await read(copy))) });
      } else if (sample && !Object.is(sample.value, value)) {
        // The field may be computed from the stored value. In that case, the first bytes still give the first result.
        this.#samples.set(path, null);
        const onReread = (again: Difference): void => {
          if (!Object.is(again.produced.get(path), sample.value)) this.#report('generates', path, key);
        };
        sample.reread().then(onReread, () => undefined);
      }
    }
  }

  #report(verb: keyof typeof CONSEQUENCES, path: string, key: Key): void {
    if (this.#reported.has(verb)) return;
    this.#reported.add(verb);
    const subject = path === '' ? 'the value' : `the field ${formatKey(path.slice(1))}`;
    const text = `the schema ${verb} ${subject} when it reads ${formatKey(key)}, so ${CONSEQUENCES[verb]}`;
    notifyAll([this.#warn], usage(text));
  }
}

function compare(
  stored: unknown,
  output: unknown,
  found: Difference = { produced: new Map() },
  path = '',
  outer: unknown[] = [],
): Difference {
  if (stored === output || outer.length === DEPTH_MAX || outer.includes(output)) return found;
  if (isContainer(output)) {
    const isArray = Array.isArray(output);
    const source = isContainer(stored) && Array.isArray(stored) === isArray ? stored : {};
    // The elements of a filtered array do not correspond to the stored ones.
    if (isArray && source === stored && source.length !== output.length) return found;
    if (!isArray) for (const name in source) if (!(name in output)) found.dropped ??= `${path}.${name}`;
    outer.push(output);
    for (const name of Object.keys(output))
      if (source[name] !== output[name])
        compare(source[name], output[name], found, `${path}.${isArray ? '*' : name}`, outer);
    outer.pop();
  } else if (!found.produced.has(path) && (types.isDate(output) || Object(output) !== output))
    found.produced.set(path, types.isDate(output) ? output.getTime() : output);
  return found;
}

function isContainer(value: unknown): value is Record<string, unknown> {
  if (typeof value !== 'object' || value === null) return false;
  return Array.isArray(value) || (Object.getPrototypeOf(value) ?? Object.prototype) === Object.prototype;
}
