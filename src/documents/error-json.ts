/** The JSON form of an error in an HTTP response or a server-sent event. */
import * as v from 'valibot';
import { type Code, codes, type KeyvalError } from '../errors.ts';
import { count, type DocumentOf, digits, text } from './schema.ts';

export const ERROR_SCHEMAS = {
  Error: v.object({
    code: v.picklist(Object.keys(codes) as Code[]),
    message: text,
    outcome: v.picklist(['not-done', 'unknown']),
    index: v.exactOptional(count),
    revision: v.exactOptional(digits),
  }),
};

export type ErrorJson = DocumentOf<typeof ERROR_SCHEMAS.Error>;

/** Returns the body of an error. If an operation of a transaction failed, it has the index and the key's revision. */
export function errorToJson({ code, message, outcome, index, revision }: KeyvalError): ErrorJson {
  if (index === undefined) return { code, message, outcome };
  return { code, message, outcome, index, ...(revision !== undefined && { revision: `${revision}` }) };
}
