/**
 * Checks that the resident memory of nodes that evict keys stops growing under continuous writes, and stays within the
 * process size that the documentation recommends for their memory limit.
 */

import { mebibytesText } from '../../../src/base/quantities.ts';
import { processBytesFor } from '../../../src/node/memory-limits.ts';

const MIB = 1024 * 1024;

/**
 * The minimum number of write rounds needed to detect memory growth. Each round writes values of one size, and the last
 * third of the rounds must include all sizes.
 */
export const ROUNDS_MIN = 15;
/** The allowed growth of resident memory, which varies with V8's young generation and with what malloc retains. */
const VARIATION_BYTES = 32 * MIB;
const VARIATION_SHARE = 0.1;

export interface Plateau {
  /**
   * The peak resident memory in the first two thirds of the test's write rounds, and (`lastBytes`) in the last third.
   */
  readonly earlierBytes: number;
  readonly lastBytes: number;
}

/**
 * Checks that memory has stopped growing, and returns the peaks. `residentBytes` has the peak of each round.
 *
 * @throws Error if measurements are missing, or if the memory was still growing or exceeded the size in the manual
 */
export function checkResidentMemory(residentBytes: readonly number[], maxMemory: number): Plateau {
  const rounds = residentBytes.length;
  if (rounds < ROUNDS_MIN) throw new Error(`finding a plateau takes at least ${ROUNDS_MIN} rounds, got ${rounds}`);
  const unmeasured = residentBytes.findIndex((bytes) => !(bytes > 0));
  if (unmeasured >= 0) throw new Error(`no node reported its resident memory in round ${unmeasured + 1}`);
  const lastThird = rounds - Math.floor(rounds / 3);
  const earlierBytes = Math.max(...residentBytes.slice(0, lastThird));
  const lastBytes = Math.max(...residentBytes.slice(lastThird));
  const allowedBytes = earlierBytes + VARIATION_BYTES + VARIATION_SHARE * maxMemory;
  if (lastBytes > allowedBytes) {
    throw new Error(
      `resident memory grew from ${mebibytesText(earlierBytes)} to ${mebibytesText(lastBytes)} in the last third of the run, expected at most ${mebibytesText(allowedBytes)}; repeat with more --rounds to tell a leak from a slow warm-up`,
    );
  }
  const highestBytes = Math.max(earlierBytes, lastBytes);
  const advisedBytes = processBytesFor(maxMemory);
  if (highestBytes > advisedBytes) {
    throw new Error(
      `resident memory reached ${mebibytesText(highestBytes)}, but "Choosing the limit" in docs/operations/cluster.md advises ${mebibytesText(advisedBytes)}`,
    );
  }
  return { earlierBytes, lastBytes };
}
