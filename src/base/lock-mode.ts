/**
 * The six lock modes of the VMS distributed lock manager, which the Linux DLM also uses, and their compatibility matrix
 * (L7).
 *
 *      held ►            null  conc.read  conc.write  prot.read  prot.write  exclusive
 *      null               ✓       ✓          ✓           ✓          ✓          ✓
 *      concurrent read    ✓       ✓          ✓           ✓          ✓
 *      concurrent write   ✓       ✓          ✓
 *      protected read     ✓       ✓                      ✓
 *      protected write    ✓       ✓
 *      exclusive          ✓
 *
 * Source: W. E. Snaman, D. W. Thiel, The VAX/VMS Distributed Lock Manager, Digital Technical Journal 5 (1987), table 1.
 */

/** The lock modes. These numbers are part of the wire protocol and must never change. */
export const LockMode = {
  null: 0,
  concurrentRead: 1,
  concurrentWrite: 2,
  protectedRead: 3,
  protectedWrite: 4,
  exclusive: 5,
} as const;

export const LOCK_MODES = 6;

/** The name of each lock mode, indexed by its number. */
export const LOCK_MODE_NAMES = [
  'null',
  'concurrent-read',
  'concurrent-write',
  'protected-read',
  'protected-write',
  'exclusive',
] as const;

/** For each lock mode, a bit set of the modes that are compatible with it. */
const COMPATIBLE: readonly number[] = [0b111111, 0b011111, 0b000111, 0b001011, 0b000011, 0b000001];

/** Returns true if two holders may hold a lock in these modes at the same time. */
export function isCompatible(one: number, other: number): boolean {
  return (((COMPATIBLE[one] as number) >>> other) & 1) !== 0;
}

/**
 * Returns true if converting a lock from `from` to `to` is a downgrade or no change, meaning that every mode compatible
 * with `from` is also compatible with `to`.
 */
export function isDownward(from: number, to: number): boolean {
  const allowed = COMPATIBLE[from] as number;
  return (allowed & (COMPATIBLE[to] as number)) === allowed;
}

/** Returns true if the lock mode permits its holder to modify the protected resource. */
export function mayWrite(mode: number): boolean {
  return mode === LockMode.concurrentWrite || mode >= LockMode.protectedWrite;
}
