/**
 * Checks transactions against an independent model (C1 to C4). When a transaction commits, the model replays it on the
 * preceding state. The result that the client receives must match the result of that replay.
 */

import type { AtomicResult } from '../../../src/client/transactions/operations.ts';
import { RunPart } from '../scenario/run-part.ts';
import type { Workload } from '../scenario/workload.ts';
import { GROUPS, type KeyGroup, transactionalKeysOf } from './keys.ts';
import { formatRevision, formatValue, type Keys, type Ledger, type Version } from './ledger.ts';

export type Operation =
  | { readonly check: string; readonly revision: bigint; readonly value?: never; readonly exists?: never }
  | { readonly check: string; readonly value: string; readonly revision?: never; readonly exists?: never }
  | { readonly check: string; readonly exists: boolean; readonly revision?: never; readonly value?: never }
  | { readonly get: string }
  | { readonly put: string; readonly value: string }
  | { readonly delete: string }
  | { readonly incr: string; readonly by: number; readonly min?: number; readonly max?: number };

/** One transaction attempt: an `atomic()` call, or one run of a `transaction()` callback. */
export interface Proposal {
  readonly id: string;
  readonly group: KeyGroup;
  readonly operations: Operation[];
  /** The position in the partition's history of committed states at the time when the transaction started. */
  readonly from: number;
  commit: { readonly revision: bigint; readonly outcome: Outcome } | null;
  isRejected: boolean;
}

interface Outcome {
  /** The index of the first operation whose condition fails and so aborts the transaction, or -1 if there is none. */
  readonly failed: number;
  /** The new value of each written key, or null if it is deleted. */
  readonly writes: Map<string, string | null>;
  readonly values: (string | null)[];
  readonly sum: bigint | null;
}

export class TransactionModel extends RunPart {
  readonly #ledger: Ledger;
  readonly #proposals: Map<string, Proposal> = new Map();

  constructor(load: Workload, ledger: Ledger) {
    super(load);
    this.#ledger = ledger;
    ledger.listeners.push({ onVersion: (_, version, previous) => this.#onVersion(version, previous) });
  }

  /**
   * Starts tracking a transaction and assigns it an ID. A transaction that writes must also write this ID to the key
   * `group.marker`, so that the model can recognize its commit.
   */
  propose(group: KeyGroup): Proposal {
    const id = `t${this.#proposals.size}`;
    const from = this.#ledger.of(group.marker).index;
    const proposal = { id, group, operations: [], from, commit: null, isRejected: false };
    this.#proposals.set(id, proposal);
    return proposal;
  }

  #onVersion(version: Version, previous: Version): void {
    for (const group of GROUPS) {
      const keys = transactionalKeysOf(group);
      if (!keys.some((key) => version.changed.includes(key))) continue;
      const at = formatRevision(version.revision);
      const proposal = this.#proposals.get(version.keys.get(group.marker)?.text ?? '');
      if (proposal === undefined || !version.changed.includes(group.marker))
        return this.world.fail('C1: partial transaction', `${at} changed only ${version.changed.join(', ')}`);
      if (proposal.commit !== null) this.#fail('C2: committed twice', proposal, `committed again at ${at}`);
      if (proposal.isRejected) this.#fail('C2: rejected but committed', proposal, `committed at ${at}`);
      const outcome = evaluate(proposal.operations, previous.keys);
      proposal.commit = { revision: version.revision, outcome };
      const isWrong = (key: string): boolean => {
        const [write, value] = [outcome.writes.get(key), version.keys.get(key)];
        if (write === undefined) return version.changed.includes(key);
        return write === null ? value !== undefined : value?.text !== write || value.revision !== version.revision;
      };
      if (outcome.failed >= 0 || keys.some(isWrong)) {
        const text = `turned ${formatValue(previous.keys)} into ${formatValue(version.keys)} at ${at}`;
        this.#fail('C1: wrong commit', proposal, text);
      }
    }
  }

  /** Checks a transaction that the client reported as committed. `result` is null for a `transaction()` callback. */
  onCommitted(proposal: Proposal, result: AtomicResult<string> | null): void {
    const { commit } = proposal;
    if (commit === null) return this.#fail('C1: not committed', proposal, 'was acknowledged without a commit');
    const expected = { revision: commit.revision, sum: commit.outcome.sum, values: commit.outcome.values };
    if (result === null || (result.revision === expected.revision && hasResult(commit.outcome, result))) return;
    this.#fail('C2: wrong result', proposal, `returned ${formatValue(result)} instead of ${formatValue(expected)}`);
  }

  /** Checks that a rejected transaction has not committed. If it commits later, the run fails. */
  onRejected(proposal: Proposal): void {
    proposal.isRejected = true;
    if (proposal.commit !== null) this.#fail('C2: rejected but committed', proposal, 'was reported as not done');
  }

  /**
   * Checks a conflict that the client reported for the transaction's operation `index`. The partition must have had a
   * state during the call in which that operation is the first to fail.
   */
  onConflict(proposal: Proposal, index: number): void {
    if (!this.#existed(proposal, ({ failed }) => failed === index))
      this.#fail('C1: conflict without a cause', proposal, `failed at operation ${index}`);
  }

  /** Checks that everything a transaction has read so far matches one state that was committed during the call. */
  onRead(proposal: Proposal, result: AtomicResult<string> | null): void {
    if (!this.#existed(proposal, (outcome) => outcome.failed < 0 && (result === null || hasResult(outcome, result))))
      this.#fail('C3: inconsistent read', proposal, `read a state that did not exist: ${formatValue(result)}`);
  }

  #existed({ group, from, operations }: Proposal, test: (outcome: Outcome) => boolean): boolean {
    return this.#ledger.of(group.marker).find(from, ({ keys }) => test(evaluate(operations, keys))) >= 0;
  }

  #fail(rule: string, { id, operations }: Proposal, text: string): void {
    this.world.fail(rule, `transaction ${id} ${formatValue(operations)} ${text}`);
  }
}

function hasResult({ sum, values }: Outcome, result: AtomicResult<string>): boolean {
  return sum === result.sum && JSON.stringify(values) === JSON.stringify(result.values);
}

function evaluate(operations: readonly Operation[], keys: Keys): Outcome {
  const writes = new Map<string, string | null>();
  const values: (string | null)[] = [];
  let sum: bigint | null = null;
  const failed = operations.findIndex((operation) => {
    if ('check' in operation) return !passes(operation, keys);
    if ('get' in operation) values.push(keys.get(operation.get)?.text ?? null);
    else if ('put' in operation) writes.set(operation.put, operation.value);
    else if ('delete' in operation) writes.set(operation.delete, null);
    else {
      const total = Number(keys.get(operation.incr)?.text ?? 0) + operation.by;
      sum ??= BigInt(total);
      writes.set(operation.incr, String(total));
      return total < (operation.min ?? total) || total > (operation.max ?? total);
    }
    return false;
  });
  return { failed, writes, values, sum };
}

function passes({ check, revision, value, exists }: Extract<Operation, { check: string }>, keys: Keys): boolean {
  const found = keys.get(check);
  if (revision !== undefined) return revision === (found?.revision ?? 0n);
  return value === undefined ? exists === (found !== undefined) : value === found?.text;
}
