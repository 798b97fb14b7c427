/**
 * Checks recorded client histories in the kvh/1 format (docs/internals/histories.md). It verifies per-key linearizability,
 * mutual exclusion and fencing tokens of locks, fenced writes, and grow-only sets. Start reading at `judge.ts`, then
 * `register/judge-register.ts` and `register/search.ts`.
 */

import { linesOfFile } from './history/history-file.ts';
import { readHistory } from './history/history-reader.ts';
import { type JudgeOptions, judge, type Verdict } from './judge.ts';

export type { Operation, Value } from './history/operation.ts';
export type { JudgeOptions, Verdict, Violation } from './judge.ts';
export { formatVerdict } from './report.ts';

/**
 * Checks a recorded history of client operations for violations of linearizability and of the lock guarantees.
 *
 * The history has one JSON object per line, in the kvh/1 format (docs/internals/histories.md). All times in it are in
 * nanoseconds, including `ttl`, `skew` and `late`. A read at level `stale` or `mono` is checked only against that
 * weaker guarantee. Reads whose outcome is not `ok` are ignored.
 *
 * @param source The path of a history file, or the history's lines in any order and without line terminators.
 * @returns The result, whose `verdict` is `linearizable`, `violation` or `undecided`. `undecided` means that the search
 *   exceeded `maxSteps`; do not treat it as a pass.
 * @throws KeyvalError KV_USAGE if the file cannot be read, a line is not valid kvh/1, the history has no operations, or
 *   an `acquire` has no lease duration.
 * @example
 * ```ts
 * import { judgeHistory } from 'keyval/testing';
 *
 * const { verdict, violations } = judgeHistory('run.ndjson');
 * for (const { key, rule, why } of violations) console.error(`${key}: ${rule}: ${why}`);
 * if (verdict !== 'linearizable') process.exitCode = 1;
 * ```
 */
export function judgeHistory(source: string | Iterable<string>, options: JudgeOptions = {}): Verdict {
  if (typeof source === 'string') return judge(readHistory(linesOfFile(source), source), options);
  return judge(readHistory(source, 'history'), options);
}
