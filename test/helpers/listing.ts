/** Collects the results of `scan` and `range`. */

/** Returns the keys of all entries, in the order in which they arrive. */
export async function keysOf(entries: AsyncIterable<{ readonly key: string }>): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key } of entries) keys.push(key);
  return keys;
}
