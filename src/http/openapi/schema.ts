/** The building blocks of the JSON schemas in the OpenAPI document. */

export const text: object = { type: 'string' };
export const flag: object = { type: 'boolean' };
export const count: object = { type: 'integer', minimum: 0 };
/** The schema of 64-bit integers, which are sent as decimal strings because JSON numbers would lose precision. */
export const digits: object = { type: 'string', pattern: '^[0-9]+$' };
export const base64: object = { type: 'string', contentEncoding: 'base64' };

export function object(required: object, optional: object = {}): object {
  return { type: 'object', required: Object.keys(required), properties: { ...required, ...optional } };
}

export function array(items: object): object {
  return { type: 'array', items };
}

export function nullable(schema: object): object {
  return { oneOf: [schema, { type: 'null' }] };
}
