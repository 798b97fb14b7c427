/**
 * The Raft membership configuration, which lists the voters and learners. Membership changes by one node at a time
 * (Raft thesis 4.1), so any majority of the old configuration overlaps any majority of the new one. A configuration
 * takes effect as soon as it is appended to the log, before it is committed, and is rolled back if the log is
 * truncated.
 */

import { assert } from '../base/assert.ts';
import { ByteReader } from '../base/byte-reader.ts';
import { ByteWriter } from '../base/byte-writer.ts';
import { type Configuration, type Entry, EntryKind, type NodeId } from './messages.ts';

/** The maximum number of voters plus learners. The encoded configuration stores each count in one byte. */
export const MEMBERS_MAX = 255;

export interface Change {
  /**
   * `add-learner` adds a node that receives all log entries but does not vote. `add-voter` promotes a learner that has
   * caught up. `remove` removes a voter or a learner.
   */
  readonly kind: 'add-learner' | 'add-voter' | 'remove';
  readonly id: NodeId;
}

export const noMembers: Configuration = { voters: [], learners: [] };

export function isMember({ voters, learners }: Configuration, id: NodeId): boolean {
  return voters.includes(id) || learners.includes(id);
}

/**
 * Returns the configuration that results from a membership change. Returns null if the change has no effect or is not
 * allowed, such as removing the last voter or exceeding MEMBERS_MAX.
 */
export function applyChange(configuration: Configuration, { kind, id }: Change): Configuration | null {
  const { voters, learners } = configuration;
  const others = learners.filter((learner) => learner !== id);
  if (kind === 'add-learner') {
    const isFull = voters.length + learners.length >= MEMBERS_MAX;
    return isMember(configuration, id) || isFull ? null : { voters, learners: [...learners, id] };
  }
  if (kind === 'add-voter') return learners.includes(id) ? { voters: [...voters, id], learners: others } : null;
  if (learners.includes(id)) return { voters, learners: others };
  const remaining = voters.filter((voter) => voter !== id);
  return remaining.length === voters.length || remaining.length === 0 ? null : { voters: remaining, learners };
}

/**
 * Encodes a membership configuration in this layout:
 *
 *     voterCount u8 | id u48 × voterCount | learnerCount u8 | id u48 × learnerCount
 */
export function encodeConfiguration({ voters, learners }: Configuration): Uint8Array {
  const writer = new ByteWriter();
  for (const ids of [voters, learners]) {
    writer.u8(ids.length);
    for (const id of ids) writer.u48(id);
  }
  return writer.finish();
}

/** Decodes a membership configuration. Returns null if the bytes are malformed. */
export function decodeConfiguration(bytes: Uint8Array): Configuration | null {
  const reader = new ByteReader(bytes);
  const voters = readIds(reader);
  const learners = readIds(reader);
  return reader.isComplete ? { voters, learners } : null;
}

function readIds(reader: ByteReader): NodeId[] {
  const ids: NodeId[] = [];
  for (let left = reader.u8(); left > 0 && !reader.isTruncated; left -= 1) ids.push(reader.u48());
  return ids;
}

interface HistoryEntry {
  readonly index: number;
  readonly configuration: Configuration;
}

/**
 * Tracks the membership configurations in the Raft log, starting with the one from the snapshot. The newest
 * configuration is the one in effect.
 */
export class ConfigurationHistory {
  #history: HistoryEntry[]; // Sorted by log index and never empty.

  constructor(index: number, configuration: Configuration) {
    this.#history = [{ index, configuration }];
  }

  /** The configuration in effect, which may not be committed yet. */
  get newest(): Configuration {
    return (this.#history.at(-1) as HistoryEntry).configuration;
  }

  get newestIndex(): number {
    return (this.#history.at(-1) as HistoryEntry).index;
  }

  /** Returns the configuration that was in effect at log index `index`. */
  at(index: number): Configuration {
    const found = this.#history.findLast((known) => known.index <= index) ?? this.#history[0];
    return (found as HistoryEntry).configuration;
  }

  /** Records the configuration in a newly appended log entry. Ignores entries of other kinds. */
  appended(entry: Entry): void {
    if (entry.kind !== EntryKind.configuration) return;
    const configuration = decodeConfiguration(entry.data);
    assert(configuration !== null, 'malformed configuration entry in the Raft log');
    assert(entry.index > this.newestIndex, 'configurations must be appended in order');
    this.#history.push({ index: entry.index, configuration });
  }

  /** Discards the configurations at log index `firstGone` and later, after the log was truncated there. */
  cut(firstGone: number): void {
    this.#history = this.#history.filter((known, position) => position === 0 || known.index < firstGone);
  }

  /** Discards the configurations that were superseded at or before `index`, after the log was compacted. */
  compact(index: number): void {
    const from = this.#history.findLastIndex((known) => known.index <= index);
    if (from > 0) this.#history = this.#history.slice(from);
  }

  reset(index: number, configuration: Configuration): void {
    this.#history = [{ index, configuration }];
  }
}
