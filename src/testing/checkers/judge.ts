/**
 * Groups a history's operations by key, checks each key against the model for its type (register, lock, fenced resource
 * or set), and combines the results. Keys can be checked independently because linearizability is a local property
 * (Herlihy and Wing 1990, theorem 1).
 */

import { Effort } from './effort.ts';
import type { Finding } from './finding.ts';
import type { History } from './history/history-reader.ts';
import { families, type Operation } from './history/operation.ts';
import { judgeFence, judgeLock } from './lock/judge-lock.ts';
import type { SessionEvents } from './lock/lock-history.ts';
import { order } from './prefix-best.ts';
import { judgeRegister } from './register/judge-register.ts';
import { judgeSet } from './set/judge-set.ts';
import { type Summary, summarize } from './summary.ts';

/**
 * The type of object that an operation acts on. Each type has its own namespace, so a lock and a register may have the
 * same key.
 */
export type Family = 'register' | 'lock' | 'fence' | 'set';

/** A consistency violation on one key. */
export interface Violation extends Finding {
  readonly family: Family;
  readonly key: string;
}

/** The result of checking a history. */
export interface Verdict {
  /** The path of the history file, or `history` if the lines were passed directly. */
  readonly source: string;
  /**
   * The overall result. `undecided` means that no violation was found but the search reached its step limit on some
   * key; it is not a pass.
   */
  readonly verdict: 'linearizable' | 'violation' | 'undecided';
  /** The violations that were found, one per affected key. */
  readonly violations: readonly Violation[];
  /** The keys for which the linearizability search reached its step limit. */
  readonly undecided: readonly string[];
  readonly summary: Summary;
}

/** The options for `judgeHistory`. */
export interface JudgeOptions {
  /**
   * The approximate number of backtracking steps, across all keys, after which the linearizability search gives up.
   * Plain reads and writes need almost none, while concurrent deletes and unknown outcomes need many. Defaults to
   * 2,000,000, which takes less than a minute.
   */
  readonly maxSteps?: number;
}

const DEFAULT_MAX_STEPS = 2_000_000;

/**
 * Checks every key of a parsed history and returns the combined verdict.
 * @throws KeyvalError KV_USAGE if an `acquire` has no lease duration.
 */
export function judge(history: History, { maxSteps = DEFAULT_MAX_STEPS }: JudgeOptions = {}): Verdict {
  const effort = new Effort(maxSteps);
  const violations: Violation[] = [];
  const undecided: string[] = [];
  const byFamily = Map.groupBy(history.operations, ({ kind }) => families[kind]);
  const sessionEvents = (byFamily.get('session') ?? []).sort((a, b) => order(a.call, b.call));
  const sessions = Map.groupBy(sessionEvents, ({ session }) => session as string);
  for (const [family, all] of byFamily) {
    if (family === 'session') continue;
    for (const [key, operations] of Map.groupBy(all, (operation) => operation.key)) {
      const finding = judgeKey(family, key, operations, sessions, history, effort);
      if (finding === 'undecided') undecided.push(key);
      else if (finding !== null) violations.push({ family, key, ...finding });
    }
  }
  const verdict = violations.length > 0 ? 'violation' : undecided.length > 0 ? 'undecided' : 'linearizable';
  return { source: history.source, verdict, violations, undecided, summary: summarize(history) };
}

function judgeKey(
  family: Family,
  key: string,
  operations: readonly Operation[],
  sessions: SessionEvents,
  { meta }: History,
  effort: Effort,
): Finding | null | 'undecided' {
  if (family === 'register') return judgeRegister(key, operations, meta, effort);
  if (family === 'lock') return judgeLock(operations, sessions, meta);
  if (family === 'set') return judgeSet(operations);
  return judgeFence(operations);
}
