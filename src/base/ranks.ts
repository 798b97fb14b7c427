/**
 * Compares two lists of numbers lexicographically, for sorting by several criteria. A negative result puts `one` first.
 */
export function compareRanks(one: readonly number[], other: readonly number[]): number {
  const at = one.findIndex((number, i) => number !== other[i]);
  return at === -1 ? 0 : (one[at] as number) - (other[at] as number);
}
