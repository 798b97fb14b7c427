/** Builds and parses the query strings of API requests and of the dashboard's own URLs. */
import { percentDecode, percentEncode } from './bytes.ts';

/** A parameter that is undefined or false is omitted, and one that is true has no value. */
export type Query = Readonly<Record<string, string | number | boolean | undefined>>;

/** @example withQuery('kv', { key: 'a b', strict: true }) === 'kv?key=a%20b&strict' */
export function withQuery(path: string, query: Query = {}): string {
  const parameters = Object.entries(query)
    .filter(([, value]) => value !== undefined && value !== false)
    .map(([name, value]) => (value === true ? name : `${name}=${percentEncode(`${value}`)}`));
  return parameters.length === 0 ? path : `${path}?${parameters.join('&')}`;
}

/** Splits a URL without scheme and host into its path and its decoded parameters. */
export function parseQuery(url: string): { readonly path: string; readonly query: ReadonlyMap<string, string> } {
  const [path, search] = splitAt(url, '?');
  const parameters = search === '' ? [] : search.split('&').map((parameter) => splitAt(parameter, '='));
  return { path, query: new Map(parameters.map(([name, value]) => [name, percentDecode(value)])) };
}

function splitAt(text: string, separator: string): [before: string, after: string] {
  const at = text.indexOf(separator);
  return at < 0 ? [text, ''] : [text.slice(0, at), text.slice(at + 1)];
}
