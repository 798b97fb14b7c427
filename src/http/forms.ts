/** Extracts the key and the value from a URL-encoded or multipart form. */

import { parseMultipart } from './multipart.ts';
import { Parameters } from './parameters.ts';
import { usage } from './responses.ts';

const FIELDS = ['key', 'value'];

/**
 * Returns the `key` and `value` fields of a form.
 * @throws KeyvalError KV_USAGE unless the body is a form with exactly these two fields.
 */
export function parseForm(contentType: string, body: Buffer): { readonly key: Buffer; readonly value: Buffer } {
  const [key, value] = fieldsOf(contentType, body);
  if (key === undefined || value === undefined) throw usage('the form needs the fields key and value');
  return { key, value };
}

function fieldsOf(contentType: string, body: Buffer): (Buffer | undefined)[] {
  if (/^application\/x-www-form-urlencoded\b/i.test(contentType)) {
    const form = new Parameters(body.toString('latin1'), FIELDS);
    return FIELDS.map((name) => form.bytes(name));
  }
  if (!/^multipart\/form-data\b/i.test(contentType))
    throw usage('POST /kv takes a form, URL-encoded or multipart; send other bodies to /kv/KEY');
  const parts = parseMultipart(contentType, body);
  if (parts.length > FIELDS.length) throw usage('the form must have the fields key and value once, and no others');
  const form = new Map(parts);
  return FIELDS.map((name) => form.get(name));
}
