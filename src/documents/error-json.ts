/** The JSON form of an error in an HTTP response or a server-sent event. */
import type { Code, KeyvalError } from '../errors.ts';
import type { DocumentOf } from './schema.ts';

export const ERROR_SHAPES = {
  Error: { code: 'code', message: 'text', outcome: ['not-done', 'unknown'], 'index?': 'count', 'revision?': 'digits' },
} as const;

export type ErrorJson = DocumentOf<typeof ERROR_SHAPES & { code: Code[] }, 'Error'>;

/** Returns the body of an error. If an operation of a transaction failed, it has the index and the key's revision. */
export function errorToJson({ code, message, outcome, index, revision }: KeyvalError): ErrorJson {
  if (index === undefined) return { code, message, outcome };
  return { code, message, outcome, index, ...(revision !== undefined && { revision: `${revision}` }) };
}
