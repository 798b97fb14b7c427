/** @internal Returns `compute` with a cache of its results, which is emptied when it has `sizeMax` of them. */
export function memoize<Key, Value extends object | number>(
  sizeMax: number,
  compute: (key: Key) => Value,
): (key: Key) => Value {
  const cache: Map<Key, Value> = new Map();
  return (key) => {
    const cached = cache.get(key);
    if (cached !== undefined) return cached;
    const value = compute(key);
    if (cache.size === sizeMax) cache.clear();
    cache.set(key, value);
    return value;
  };
}
