/** What `--store` names. A text that names nothing is never repeated in a message: a password may be anywhere in it. */
import { withoutSecret } from '../base/secret.ts';
import { parsePostgresUrl, redactPostgresUrl } from './postgres-url.ts';

export type StorePlace =
  | { readonly kind: 'local'; readonly path: string }
  | { readonly kind: 'shared'; readonly url: string };

export const STORE_RULE = 'sqlite:PATH or postgres://USER@HOST:PORT/DATABASE';
/** Goes behind the name of the option. */
export const STORE_MISTAKE: string = ` is ${STORE_RULE}; PATH names a file, and @ / ? # in a password are percent-encoded`;

/** Null: it names no store. */
export function parseStoreUrl(text: string): StorePlace | null {
  if (/\p{Cc}/u.test(text)) return null;
  const path = /^sqlite:(?:\/\/)?(.*)$/.exec(text)?.[1];
  if (path !== undefined) return /^$|^:memory:$|\/$|\?/.test(path) ? null : { kind: 'local', path };
  return parsePostgresUrl(text) === null ? null : { kind: 'shared', url: text };
}

/** Returns the value of `--store` for use in output, without its secrets. */
export function redactStoreUrl(text: string): string {
  return parsePostgresUrl(text) === null ? withoutSecret(text) : redactPostgresUrl(text);
}

export function storeName(place: StorePlace): string {
  return place.kind === 'local' ? `sqlite:${place.path}` : redactPostgresUrl(place.url);
}
