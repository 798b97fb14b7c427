/** The operation types for which the load generator reports separate counts and latencies. */

/** The operations of `--mix`. A lock's latency includes its release, and a failed trylock counts as rejected. */
export const mixKinds = ['get', 'put', 'cas', 'delete', 'incr', 'lock', 'trylock'] as const;
export type MixKind = (typeof mixKinds)[number];

/** `--verify` adds the two increments. Each counts as one operation, although it takes several requests. */
export type Kind = MixKind | 'increment-lock' | 'increment-cas';

/** All operation types, in the order of the report's rows. */
export const kinds: readonly Kind[] = [...mixKinds, 'increment-lock', 'increment-cas'];
