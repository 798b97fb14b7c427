/** The schemas of key details and hot keys. */
import { array, base64, count, digits, nullable, object, text } from './schema.ts';

const key = { key: text, key64: base64 };
const hotKey = object({ readsPerSecond: count, primary: nullable(text), nodeCopies: count, nearCaches: count }, key);

export const keySchemas: Readonly<Record<string, object>> = {
  KeyDetails: object({ bytes: count, revision: digits }, { ...key, ttlMs: count, value: text, value64: base64 }),
  HotKeys: object({ keys: array(hotKey), unreachable: array(text) }),
};
