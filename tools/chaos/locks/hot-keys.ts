/**
 * Names the few keys that all clients compete for in the chaos lock scenario. A numeric hash tag puts each lock in the
 * same partition as the keys that it guards, which fenced writes require (rule L9 in docs/internals/locks.md).
 *
 *     chaos:lock:{3}    the lock; its value counts the releases that also stored a value (rule L8)
 *     chaos:guard:{3}   written with the lock's fencing token, even by holders whose lease has expired
 *     chaos:count:{3}   read, incremented and written back with the lock's fencing token
 */

export const kinds = ['lock', 'guard', 'count'] as const;
export type Kind = (typeof kinds)[number];

export function hotKey(kind: Kind, tag: number): string {
  return `chaos:${kind}:{${tag}}`;
}

/** Parses a key that `hotKey` has built. Returns null for any other key. */
export function partsOf(key: string): { readonly kind: Kind; readonly tag: number } | null {
  const [, kind, tag] = /^chaos:(lock|guard|count):\{(\d+)\}$/.exec(key) ?? [];
  return kind === undefined ? null : { kind: kind as Kind, tag: Number(tag) };
}

/** Returns the number at the start of a counter's value. The rest of the value only makes it unique. */
export function sumIn(value: string | null): number {
  return value === null ? 0 : Number.parseInt(value, 10);
}

export function sumText(sum: number, writer: string): string {
  return `${sum} ${writer}`;
}
