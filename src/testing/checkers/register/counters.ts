/**
 * Checks the bounds of a counter. Each value read must be at least the sum of the increments acknowledged earlier, and
 * at most the sum of all increments sent so far. The check applies only to keys that have nothing but reads and
 * positive increments without a TTL.
 */

import { nameOf } from '../describe.ts';
import type { Findings } from '../finding.ts';
import { countWhile, order } from '../prefix-best.ts';
import type { RegisterHistory } from './register-history.ts';
import type { RegisterOperation } from './register-operation.ts';

export function checkCounters(history: RegisterHistory, findings: Findings): void {
  const increments = history.operations.filter(({ source }) => source.kind === 'incr');
  const start = history.values.integerOf(history.initial);
  if (increments.length === 0 || start === null || !history.operations.every(isCounting)) return;
  const sent = new RunningSum(increments, ({ call }) => call, start);
  const done = new RunningSum(
    increments.filter(({ certain }) => certain),
    ({ ret }) => ret,
    start,
  );
  for (const operation of history.operations) if (operation.certain) checkOne(operation, sent, done, findings);
}

function isCounting({ source, by, lifetime }: RegisterOperation): boolean {
  return source.kind === 'get' || (source.kind === 'incr' && by > 0n && lifetime === Number.POSITIVE_INFINITY);
}

function checkOne(operation: RegisterOperation, sent: RunningSum, done: RunningSum, findings: Findings): void {
  const { source, call, ret, by } = operation;
  // Missing and non-numeric values are left to `checkSources`.
  if (typeof source.found !== 'string' || !/^-?[0-9]{1,20}$/.test(source.found)) return;
  const found = BigInt(source.found);
  const least = done.before(call) + by;
  const most = sent.upTo(ret);
  if (found < least) {
    findings.add(
      'lost-update',
      [source],
      `${nameOf(source)} found ${found}, but the increments acknowledged earlier add up to ${least}.`,
    );
  } else if (found > most) {
    findings.add(
      'doubled-write',
      [source],
      `${nameOf(source)} found ${found}, but all increments sent by then add up to only ${most}.`,
    );
  }
}

/** Prefix sums of a counter's increments, for looking up the total at a given time. */
class RunningSum {
  readonly #moments: number[] = [];
  readonly #sums: bigint[];

  constructor(
    increments: readonly RegisterOperation[],
    momentOf: (operation: RegisterOperation) => number,
    start: bigint,
  ) {
    let sum = start;
    this.#sums = [start];
    for (const increment of [...increments].sort((a, b) => order(momentOf(a), momentOf(b)))) {
      sum += increment.by;
      this.#moments.push(momentOf(increment));
      this.#sums.push(sum);
    }
  }

  before(moment: number): bigint {
    return this.#sums[countWhile(this.#moments, (at) => at < moment)] as bigint;
  }

  upTo(moment: number): bigint {
    return this.#sums[countWhile(this.#moments, (at) => at <= moment)] as bigint;
  }
}
