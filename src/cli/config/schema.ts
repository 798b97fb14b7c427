/** Derives the schema of a configuration file from an option table, both as a valibot schema and as JSON Schema. */
import * as v from 'valibot';
import type { JsonSchema, Setting } from './kinds.ts';
import type { ConfigOption } from './option.ts';

/**
 * The fields that a configuration file may contain besides options: `$schema` for editors, and `$from`, in which
 * `--print-config` records the source of each value.
 */
export const METADATA_FIELDS: readonly string[] = ['$schema', '$from'];

export type FileSchema = v.GenericSchema<unknown, Readonly<Record<string, Setting | null | undefined>>>;

/**
 * Returns the valibot schema for a configuration file. It validates only known options; `unknownMembers` finds the
 * other fields.
 */
export function fileSchema(options: readonly ConfigOption[]): FileSchema {
  const members = options.map(({ name, kind, defaultValue }) => {
    const schema = defaultValue === null ? v.nullable(kind.schema) : kind.schema;
    return [name, v.optional(schema)] as const;
  });
  return v.object(Object.fromEntries(members)) as unknown as FileSchema;
}

export function unknownMembers(document: object, options: readonly ConfigOption[]): string[] {
  const known = new Set([...options.map(({ name }) => name), ...METADATA_FIELDS]);
  return Object.keys(document).filter((name) => !known.has(name));
}

/** Returns the JSON Schema of the configuration file, for editors and external validation tools. */
export function jsonSchemaOf(program: string, options: readonly ConfigOption[]): JsonSchema {
  const members = options.map((option) => [option.name, memberSchema(option)] as const);
  return {
    $schema: 'https://json-schema.org/draft/2020-12/schema',
    title: `Configuration of ${program}`,
    type: 'object',
    properties: { $schema: { type: 'string' }, $from: { type: 'object' }, ...Object.fromEntries(members) },
    additionalProperties: false,
  };
}

function memberSchema({ kind, describe, defaultValue }: ConfigOption): JsonSchema {
  if (defaultValue !== null) return { description: describe, default: defaultValue, ...kind.jsonSchema };
  const { type, ...rest } = kind.jsonSchema;
  const choices = rest.enum as readonly unknown[] | undefined;
  if (choices !== undefined) return { description: describe, default: null, ...rest, enum: [...choices, null] };
  return { description: describe, default: null, ...rest, type: [type, 'null'].flat() };
}
