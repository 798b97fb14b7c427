/**
 * Encodes a node's `--hold-version` in its incarnation. A commander of any release copies the incarnation into the
 * cluster map, so the hold is known while its node is down, and the map stays readable for releases without holds.
 *
 *     5 random bytes | 40 1d | version u8
 */

/** A member that prevents the cluster version from rising. */
export interface VersionHold {
  /** The member's advertised address. */
  readonly address: string;
  /** The value of its `--hold-version`. */
  readonly version: number;
}

const MARK = [0x40, 0x1d] as const;
const MARK_AT = 5;
/** Nodes announce their protocol version in four bits, so no hold is above 16. */
const HELD = /^.{10}401d(0[1-9a-f]|10)$/;

/** Writes the hold into a random incarnation. Without a hold, it removes a mark that has arisen by chance. */
export function markHold(incarnation: Uint8Array, version: number | undefined): void {
  if (version !== undefined) incarnation.set([...MARK, version], MARK_AT);
  else if (MARK.every((byte, at) => incarnation[MARK_AT + at] === byte)) incarnation[MARK_AT] = 0;
}

/** Returns the version that an incarnation in hexadecimal holds, or infinity if it holds none. */
export function holdOf(incarnation: string): number {
  const digits = HELD.exec(incarnation)?.[1];
  return digits === undefined ? Number.POSITIVE_INFINITY : Number.parseInt(digits, 16);
}

/** Returns a clause to append to the error of a feature that needs the version `needed`, or '' if no hold blocks it. */
export function holdAdvice(holds: readonly VersionHold[], needed: number): string {
  const addresses = holds.filter(({ version }) => version < needed).map(({ address }) => address);
  if (addresses.length === 0) return '';
  return `; --hold-version on ${addresses.join(', ')} holds the cluster version back, so remove that option`;
}
