/**
 * Parses and redacts the value of `--store`. An invalid value is never quoted in a message, because it may contain a
 * password anywhere.
 */
import { redactCredentials } from '../base/secret.ts';
import { parsePostgresUrl, redactPostgresUrl } from './postgres-url.ts';

export type StoreLocation =
  { readonly kind: 'local'; readonly path: string } | { readonly kind: 'shared'; readonly url: string };

/** The value of `--store` with which a node holds its keys only in memory. */
export const NO_STORE = 'none';
/** The name of the default store in the state directory. */
export const DEFAULT_STORE_FILE = 'keys.db';
export const STORE_URL_SYNTAX = 'sqlite:PATH or postgres://USER@HOST:PORT/DATABASE';
/** The error text for an invalid store URL. The caller prepends the name of the option. */
export const INVALID_STORE_URL_TEXT: string = ` must be ${STORE_URL_SYNTAX}; PATH must name a file, and @ / ? # in a password must be percent-encoded`;
/** The same text for a node's `--store`, which can also be `none`. */
export const INVALID_NODE_STORE_TEXT: string = `${INVALID_STORE_URL_TEXT}; to run without a store, pass ${NO_STORE}`;

/** Parses a `sqlite:` or `postgres://` store URL. Returns null if the text is not a valid store URL. */
export function parseStoreUrl(text: string): StoreLocation | null {
  if (/\p{Cc}/u.test(text)) return null;
  const path = /^sqlite:(?:\/\/)?(.*)$/.exec(text)?.[1];
  if (path !== undefined) return /^$|^:memory:$|\/$|\?/.test(path) ? null : { kind: 'local', path };
  return parsePostgresUrl(text) === null ? null : { kind: 'shared', url: text };
}

/** Returns the value of `--store` for use in output, without its secrets. */
export function redactStoreUrl(text: string): string {
  return parsePostgresUrl(text) === null ? redactCredentials(text) : redactPostgresUrl(text);
}

export function storeName(location: StoreLocation): string {
  return location.kind === 'local' ? `sqlite:${location.path}` : redactPostgresUrl(location.url);
}
