/**
 * The building blocks of the valibot schemas in which every JSON document is declared once. `DocumentOf` derives a
 * document's type from its schema, and http/openapi.ts its JSON Schema. In a table of schemas, a capitalized name becomes
 * a component of the OpenAPI document.
 */
import * as v from 'valibot';

export const text = v.string();
export const flag = v.boolean();
export const number = v.number();
export const positive = v.pipe(number, v.gtValue(0));
export const ms = v.pipe(number, v.minValue(0));
export const count = v.pipe(number, v.integer(), v.minValue(0));
export const positiveCount = v.pipe(count, v.minValue(1));
/** 64-bit integers are sent as decimal strings, because JSON numbers would lose precision. */
export const digits = v.pipe(text, v.regex(/^[0-9]+$/));
export const signedDigits = v.pipe(text, v.regex(/^-?[0-9]+$/));
export const base64 = v.pipe(text, v.base64());

const optionalText = v.exactOptional(text);

/** Returns the two fields of which `bytesField` writes one. */
export function textOrBase64<Name extends string>(name: Name): Record<Name | `${Name}64`, typeof optionalText> {
  return { [name]: optionalText, [`${name}64`]: v.exactOptional(base64) } as ReturnType<typeof textOrBase64<Name>>;
}

/** Returns the schema of a query parameter that limits the length of a list. */
export function limitUpTo(max: number, byDefault?: number): v.GenericSchema {
  return v.optional(v.pipe(positiveCount, v.maxValue(max)), byDefault);
}

/** The type of the documents that a schema accepts. */
export type DocumentOf<Schema extends v.GenericSchema> = DeepReadonly<v.InferOutput<Schema>>;
type DeepReadonly<T> = { readonly [Field in keyof T]: DeepReadonly<T[Field]> };
