/** Names the checks of the Redis scenario. A command counts as checked each time that it succeeds in the history. */
export const CHECKS = [
  'a grant finds no other holder',
  'a release within the TTL finds its lock',
  'GET',
  'SET',
  'SET NX',
  'INCR',
  'DEL',
  'script',
  'WATCH',
  'native',
] as const;
export type Check = (typeof CHECKS)[number];
