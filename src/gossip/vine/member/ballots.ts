/**
 * Stores and counts votes for elections without a cluster. Each voter writes its ballot to its own reserved key in the
 * gossiped map, one key per election, so ballots never conflict.
 */

import type { Change } from '../../core/ports.ts';
import { RESERVED_PREFIX } from '../keys.ts';
import { canonicalChoice, decodeValue, encodeValue } from '../values.ts';

const BALLOT_PREFIX = `${RESERVED_PREFIX}vote/`;

export interface Ballot {
  readonly key: string;
  readonly topic: string;
  readonly name: string;
  readonly incarnation: string;
  /** The value voted for, encoded as a vine value and then in base64. */
  readonly choice: string;
  readonly min: number;
  readonly total: number;
  /**
   * When the vote was cast, in the members' shared cluster time. `endsMs`, the election's deadline, uses the same
   * clock.
   */
  readonly castMs: number;
  readonly endsMs: number;
  /** The ballot key of the voter that this voter nominates to act on the result. Empty until it has seen a quorum. */
  readonly nominee: string;
  /** True once some voter has finished handling the `quorum` event. */
  readonly isClosed: boolean;
}

const FIELD_TYPES = Object.entries({
  topic: 'string',
  name: 'string',
  incarnation: 'string',
  choice: 'string',
  min: 'number',
  total: 'number',
  castMs: 'number',
  endsMs: 'number',
  nominee: 'string',
  isClosed: 'boolean',
});

export function ballotKey(incarnation: string, serial: number): string {
  return `${BALLOT_PREFIX}${incarnation}/${serial}`;
}

export function isBallotKey(key: string): boolean {
  return key.startsWith(BALLOT_PREFIX);
}

/**
 * Encodes a ballot as a map value. Times are stored relative to the write's timestamp, so that they shift with it when
 * the member adopts the cluster time (V13).
 */
export function encodeBallot({ key, ...ballot }: Ballot, nowMs: number): Uint8Array {
  return encodeValue({ ...ballot, castMs: ballot.castMs - nowMs, endsMs: ballot.endsMs - nowMs }, key);
}

/** Decodes a ballot from a map entry. Returns null if the entry is a deletion or is not a valid ballot. */
export function decodeBallot({ key, value, timeMs }: Change): Ballot | null {
  const fields = Object(decodeValue(value));
  if (FIELD_TYPES.some(([name, type]) => typeof fields[name] !== type)) return null;
  return { ...fields, key, castMs: timeMs + fields.castMs, endsMs: timeMs + fields.endsMs };
}

/**
 * Returns the ballots for the value that has a quorum, or an empty array if there is none. The earliest ballot sets
 * `min` and `total`. Only each name's first vote counts, and only the first `total` names (V23).
 */
export function winningBallots(ballots: readonly Ballot[]): Ballot[] {
  const byName = new Map<string, Ballot>();
  for (const ballot of ballots.toSorted((one, other) => one.castMs - other.castMs || byKey(one, other)))
    if (!byName.has(ballot.name)) byName.set(ballot.name, ballot);
  const [first] = byName.values();
  if (first === undefined) return [];
  const counted = [...byName.values()].slice(0, first.total);
  // A quorum of identical votes takes precedence. Every member must apply this order to nominate the same voter.
  const quorumBy = (keyOf: (choice: string) => string): Ballot[] | undefined =>
    [...Map.groupBy(counted, ({ choice }) => keyOf(choice)).values()].find(({ length }) => length >= first.min);
  return quorumBy((choice) => choice) ?? quorumBy(canonicalChoice) ?? [];
}

export function byKey(one: Ballot, other: Ballot): number {
  return one.key < other.key ? -1 : 1;
}
