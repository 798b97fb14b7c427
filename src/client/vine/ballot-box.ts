/**
 * The state of an election in a cluster, which is stored as JSON in one key, and how a vote changes that state (V23).
 */
import { KeyvalError } from '../../errors.ts';
import type { ElectionRules } from '../../gossip/vine/backend.ts';
import { canonicalChoice } from '../../gossip/vine/values.ts';

const STATES = ['open', 'decided', 'done', 'expired'] as const;

export interface Choice {
  /** The value voted for, encoded as a vine value and then in base64. */
  readonly value: string;
  readonly voters: readonly string[];
}

export interface BallotBox {
  /** The sequence number of this election on its topic. It starts at 1, and restarts when the key expires. */
  readonly round: number;
  /** The most recent earlier round that reached a quorum and completed, or 0 if there is none. */
  readonly lastDone: number;
  readonly min: number;
  readonly total: number;
  /** The election's phase. `decided` means that a value has won but no `quorum` listener has finished yet. */
  readonly state: (typeof STATES)[number];
  /**
   * The values voted for, with their voters. Only the winner remains in `decided`, and nothing in `done` or `expired`.
   */
  readonly choices: readonly Choice[];
}

export function nextBox({ min, total }: ElectionRules, previous: BallotBox | null): BallotBox {
  const lastDone = previous?.state === 'done' ? previous.round : (previous?.lastDone ?? 0);
  return { round: (previous?.round ?? 0) + 1, lastDone, min, total, state: 'open', choices: [] };
}

/**
 * Returns the election state with a vote added. Returns null if `name` has already voted or all `total` votes are cast.
 */
export function withVote(box: BallotBox, name: string, value: string): BallotBox | null {
  const voted = box.choices.flatMap(({ voters }) => voters);
  if (voted.includes(name) || voted.length >= box.total) return null;
  const canonical = canonicalChoice(value);
  const before = box.choices.find((choice) => canonicalChoice(choice.value) === canonical);
  const choice = { value: before?.value ?? value, voters: [...(before?.voters ?? []), name] };
  if (choice.voters.length >= box.min) return { ...box, state: 'decided', choices: [choice] };
  return { ...box, choices: [...box.choices.filter((other) => other !== before), choice] };
}

/**
 * Parses the value of an election's key.
 * @throws KeyvalError KV_USAGE if the value is not a valid election state.
 */
export function parseBox(key: string, text: string): BallotBox {
  let cause: unknown;
  try {
    const box = JSON.parse(text) as BallotBox;
    const isWellFormed = box.choices.every(({ value, voters }) => typeof value === 'string' && Array.isArray(voters));
    const hasWinner = box.state !== 'decided' || box.choices.length === 1;
    if (isWellFormed && hasWinner && STATES.includes(box.state) && box.round >= 1) return box;
  } catch (error) {
    cause = error;
  }
  throw new KeyvalError(
    'KV_USAGE',
    `the key '${key}' does not contain a valid election; delete the key or use a different topic`,
    { cause },
  );
}
