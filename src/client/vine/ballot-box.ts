/** What the key of an election holds, as JSON, and how a vote changes it (V23). */
import { KeyvalError } from '../../errors.ts';
import type { ElectionRules } from '../../gossip/vine/backend.ts';

export const ELECTION_PREFIX = 'vine/elections/';

const STATES = ['open', 'decided', 'done', 'expired'] as const;

export interface Choice {
  /** Base64. */
  readonly value: string;
  readonly voters: readonly string[];
}

export interface BallotBox {
  /** Counts the elections on this topic, for as long as the key lives. */
  readonly round: number;
  /** The last round before this one that had a quorum; 0: none. */
  readonly lastDone: number;
  readonly min: number;
  readonly total: number;
  /** `decided`: a value has its quorum, and no listener has finished yet. */
  readonly state: (typeof STATES)[number];
  /** Once it is decided, the winner alone; once it is over, none. */
  readonly choices: readonly Choice[];
}

export function nextBox({ min, total }: ElectionRules, former: BallotBox | null): BallotBox {
  const lastDone = former?.state === 'done' ? former.round : (former?.lastDone ?? 0);
  return { round: (former?.round ?? 0) + 1, lastDone, min, total, state: 'open', choices: [] };
}

/** Null: the vote does not count. */
export function withVote(box: BallotBox, name: string, value: string): BallotBox | null {
  const voted = box.choices.flatMap(({ voters }) => voters);
  if (voted.includes(name) || voted.length >= box.total) return null;
  const before = box.choices.find((choice) => choice.value === value);
  const choice = { value, voters: [...(before?.voters ?? []), name] };
  if (choice.voters.length >= box.min) return { ...box, state: 'decided', choices: [choice] };
  return { ...box, choices: [...box.choices.filter((other) => other !== before), choice] };
}

/** @throws KeyvalError KV_USAGE */
export function parseBox(key: string, text: string): BallotBox {
  let cause: unknown;
  try {
    const box = JSON.parse(text) as BallotBox;
    const isWhole = box.choices.every(({ value, voters }) => typeof value === 'string' && Array.isArray(voters));
    const hasWinner = box.state !== 'decided' || box.choices.length === 1;
    if (isWhole && hasWinner && STATES.includes(box.state) && box.round >= 1) return box;
  } catch (error) {
    cause = error;
  }
  throw new KeyvalError('KV_USAGE', `the key '${key}' holds no election; delete it, or take another topic`, { cause });
}
