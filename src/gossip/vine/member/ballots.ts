/** Votes as values of the gossiped map: each voter writes one key for each election, and nobody else changes it. */
import type { Change } from '../../core/ports.ts';
import { RESERVED_PREFIX } from '../keys.ts';
import { decodeValue, encodeValue } from '../values.ts';

const BALLOT_PREFIX = `${RESERVED_PREFIX}vote/`;

export interface Ballot {
  readonly key: string;
  readonly topic: string;
  readonly name: string;
  readonly incarnation: string;
  /** The encoded value, in base64. */
  readonly choice: string;
  readonly min: number;
  readonly total: number;
  /** In the cluster's time. */
  readonly castMs: number;
  readonly endsMs: number;
  /** The key of the ballot whose voter is to be told; empty until this voter has seen a quorum. */
  readonly nominee: string;
  /** Some voter has been told. */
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

/** Times are stored relative to the write's stamp, which moves when the member adopts the cluster's time (V13). */
export function encodeBallot({ key, ...ballot }: Ballot, nowMs: number): Uint8Array {
  return encodeValue({ ...ballot, castMs: ballot.castMs - nowMs, endsMs: ballot.endsMs - nowMs }, key);
}

/** Null: it was deleted, or is no ballot. */
export function decodeBallot({ key, value, timeMs }: Change): Ballot | null {
  const fields = Object(decodeValue(value));
  if (FIELD_TYPES.some(([name, type]) => typeof fields[name] !== type)) return null;
  return { ...fields, key, castMs: timeMs + fields.castMs, endsMs: timeMs + fields.endsMs };
}

/**
 * The votes for the value that has a quorum, or none. The first vote's `min` and `total` hold; of each name the first vote
 * counts, and of the names the first `total` (V23).
 */
export function winningBallots(ballots: readonly Ballot[]): Ballot[] {
  const byName = new Map<string, Ballot>();
  for (const ballot of ballots.toSorted((one, other) => one.castMs - other.castMs || byKey(one, other)))
    if (!byName.has(ballot.name)) byName.set(ballot.name, ballot);
  const [first] = byName.values();
  if (first === undefined) return [];
  const counted = [...byName.values()].slice(0, first.total);
  return [...Map.groupBy(counted, ({ choice }) => choice).values()].find(({ length }) => length >= first.min) ?? [];
}

export function byKey(one: Ballot, other: Ballot): number {
  return one.key < other.key ? -1 : 1;
}
