/**
 * The mixing steps of MurmurHash3 (x86, 32 bits; Austin Appleby), exposed separately so that a hash can be computed
 * incrementally. The results are identical on every JavaScript engine. For more than 32 bits, run two hashes with
 * different seeds. The hash is not cryptographic and is not used to route keys (see hash-slot.ts).
 *
 *     state = absorb(absorb(seed, word), word)      hash = finish(state)
 */

/** Mixes one 32-bit word into the hash state and returns the new state. */
export function absorb(state: number, word: number): number {
  const scrambled = Math.imul(rotateLeft(Math.imul(word, 0xcc9e2d51), 15), 0x1b873593);
  return (Math.imul(rotateLeft(state ^ scrambled, 13), 5) + 0xe6546b64) | 0;
}

/**
 * Mixes a string into the hash state, one UTF-16 code unit at a time. The length is mixed in last, so that the
 * boundaries between consecutive strings affect the hash.
 */
export function absorbText(state: number, text: string): number {
  let next = state;
  for (let i = 0; i < text.length; i++) next = absorb(next, text.charCodeAt(i));
  return absorb(next, text.length);
}

/**
 * Converts a hash state to the final unsigned 32-bit hash. This is a bijection in which every output bit depends on
 * every input bit.
 */
export function finish(state: number): number {
  let hash = state;
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}

function rotateLeft(word: number, bits: number): number {
  return (word << bits) | (word >>> (32 - bits));
}
