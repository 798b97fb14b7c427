/**
 * Rendezvous hashing (Thaler and Ravishankar 1998). Every node has a pseudo-random score for every partition, and the
 * nodes with the highest scores host it. Any process with the same node list computes the same assignment, and removing
 * a node moves only that node's partitions.
 *
 * The score is 1 / −ln u, where u is a hash of node and partition that is uniform between 0 and 1. Nodes of different
 * releases must rank identically, so the formula is fixed, and natural-log.ts computes it identically on every engine.
 */

import { absorb, absorbText, finish } from './mix.ts';
import { naturalLog } from './natural-log.ts';

/** The seeds of the two 32-bit hashes: the fractional parts of the golden ratio and of π. */
const LANE_HIGH = 0x9e3779b9;
const LANE_LOW = 0x243f6a88;

/** The number of hash bits used. This is the most that a double represents exactly after 0.5 is added. */
const HASH_BITS = 52;
const HIGH_LANE_BITS = HASH_BITS - 32;

/** Computes one node's rendezvous scores. */
export class Rendezvous {
  /** The two hash states after the node ID has been hashed, which are reused for every partition. */
  readonly #laneHigh: number;
  readonly #laneLow: number;

  constructor(id: string) {
    this.#laneHigh = absorbText(LANE_HIGH, id);
    this.#laneLow = absorbText(LANE_LOW, id);
  }

  /** Returns the node's score for a partition, a positive number. Two nodes tie with a probability of about 2⁻⁵². */
  score(partition: number): number {
    return 1 / -naturalLog(this.#uniform(partition));
  }

  /** Returns the hash of node and partition as a number between 0 and 1, exclusive. */
  #uniform(partition: number): number {
    const high = finish(absorb(this.#laneHigh, partition)) >>> (32 - HIGH_LANE_BITS);
    const low = finish(absorb(this.#laneLow, partition));
    return (high * 2 ** 32 + low + 0.5) / 2 ** HASH_BITS;
  }
}
