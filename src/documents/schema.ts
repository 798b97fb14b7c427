/**
 * The notation in which every JSON document is declared once, as a *shape*. `DocumentOf` derives the document's
 * TypeScript type from the shape, and `schemaOf` its JSON Schema for the OpenAPI document.
 *
 *   'text'                       a primitive, or the name of another shape in the same table
 *   'text[]'                     an array
 *   'text | null'                one of several shapes
 *   ['up', 'down']               one of these strings
 *   { a: 'text', 'b?': 'flag' }  an object whose field `b` is optional
 *   { '...': 'client' }          an object that includes the fields of the shape `client`
 *
 * Shapes are literals and not calls of builder functions, because `isolatedDeclarations` infers only a literal's type.
 */

type Shape = string | readonly string[] | Fields;
type Fields = { readonly [field: string]: Shape };
/** A table of shapes. A capitalized name becomes a component of the OpenAPI document, and the others are inlined. */
type Shapes = Fields;

export const PRIMITIVES = {
  text: { type: 'string' },
  flag: { type: 'boolean' },
  null: { type: 'null' },
  number: { type: 'number' },
  positive: { type: 'number', exclusiveMinimum: 0 },
  ms: { type: 'number', minimum: 0 },
  integer: { type: 'integer' },
  count: { type: 'integer', minimum: 0 },
  /** 64-bit integers are sent as decimal strings, because JSON numbers would lose precision. */
  digits: { type: 'string', pattern: '^[0-9]+$' },
  signedDigits: { type: 'string', pattern: '^-?[0-9]+$' },
  base64: { type: 'string', contentEncoding: 'base64' },
} as const;

type Primitive = keyof typeof PRIMITIVES;
type JsonTypes = { string: string; boolean: boolean; null: null; number: number; integer: number };

/** The type of the documents that have the shape `S`, whose names refer to the table `T`. */
export type DocumentOf<T, S> = S extends `${infer First} | ${infer Rest}`
  ? DocumentOf<T, First> | DocumentOf<T, Rest>
  : S extends `${infer Item}[]`
    ? readonly DocumentOf<T, Item>[]
    : S extends Primitive
      ? JsonTypes[(typeof PRIMITIVES)[S]['type']]
      : S extends string
        ? DocumentOf<T, T[S & keyof T]>
        : S extends readonly string[]
          ? S[number]
          : ObjectOf<T, S>;

type ObjectOf<T, S> = (S extends { '...': infer Included } ? DocumentOf<T, Included> : unknown) & {
  readonly [K in keyof S as Exclude<K, '...' | `${string}?`>]: DocumentOf<T, S[K]>;
} & { readonly [K in keyof S as K extends `${infer Name}?` ? Name : never]?: DocumentOf<T, S[K]> };

/** Returns the JSON Schema of each shape in the table that has a capitalized name. */
export function componentsOf(table: Shapes): Record<string, object> {
  const components = Object.entries(table).filter(([name]) => isComponent(name));
  return Object.fromEntries(components.map(([name, shape]) => [name, schemaOf(shape, table)]));
}

/** Returns the JSON Schema of a shape whose names refer to `table`. */
export function schemaOf(shape: Shape, table: Shapes = {}): object {
  if (Array.isArray(shape)) return { enum: shape };
  if (typeof shape !== 'string') return objectSchemaOf(shape as Fields, table);
  if (shape.includes(' | ')) return { oneOf: shape.split(' | ').map((one) => schemaOf(one, table)) };
  if (shape.endsWith('[]')) return { type: 'array', items: schemaOf(shape.slice(0, -2), table) };
  if (shape in PRIMITIVES) return PRIMITIVES[shape as Primitive];
  const named = lookUp(shape, table);
  return isComponent(shape) ? { $ref: `#/components/schemas/${shape}` } : schemaOf(named, table);
}

function objectSchemaOf(shape: Fields, table: Shapes): object {
  const fields = fieldsOf(shape, table);
  const required = fields.filter(([name]) => !name.endsWith('?'));
  const optional = fields.filter(([name]) => name.endsWith('?'));
  const properties = [...required, ...optional].map(([name, field]) => [name.replace('?', ''), schemaOf(field, table)]);
  return { type: 'object', required: required.map(([name]) => name), properties: Object.fromEntries(properties) };
}

function fieldsOf(shape: Fields, table: Shapes): [name: string, shape: Shape][] {
  return Object.entries(shape).flatMap(([name, field]) =>
    name === '...' ? fieldsOf(lookUp(field as string, table) as Fields, table) : [[name, field]],
  );
}

function lookUp(name: string, table: Shapes): Shape {
  const shape = table[name];
  if (shape === undefined) throw new Error(`the table has no shape named ${name}`);
  return shape;
}

function isComponent(name: string): boolean {
  return /^[A-Z]/.test(name);
}
