/**
 * Checks the history of a grow-only set (`sadd` and `sread`). There must be an order of the reads in which each read is
 * a superset of the previous one, and contains exactly the elements added before it.
 *
 * Sorting the reads by size gives that order. Each read is then assigned the earliest time at which it can have
 * happened: after its own invocation, after all smaller reads, and after the invocation of each `sadd` whose element it
 * returned. The read must contain every element that was acknowledged before that time.
 */

import { nameOf, show } from '../describe.ts';
import { type Finding, Findings } from '../finding.ts';
import type { Operation } from '../history/operation.ts';
import { order } from '../prefix-best.ts';

interface Read {
  readonly operation: Operation;
  readonly elements: ReadonlySet<string>;
}

/**
 * The `sadd` operations for one element. `earliest` is the first one invoked that may have succeeded, and `done` is the
 * first one acknowledged.
 */
interface Addition {
  earliest: Operation | null;
  done: Operation | null;
  /** An `sadd` of the element that definitely had no effect, or null. */
  failed: Operation | null;
}

/**
 * Returns a violation in the history of one set, or null if there is none.
 * @param operations The `sadd` and `sread` operations on the set.
 */
export function judgeSet(operations: readonly Operation[]): Finding | null {
  const findings = new Findings();
  const additions = collectAdditions(operations);
  const reads = operations
    .filter(({ kind, certain }) => kind === 'sread' && certain)
    .map((operation) => ({ operation, elements: new Set(operation.elements) }));
  for (const read of reads) checkProvenance(read, additions, findings);
  if (findings.best === null) {
    checkGrowth(
      reads.filter(({ operation }) => operation.level === 'lin'),
      additions,
      findings,
    );
  }
  return findings.best;
}

function collectAdditions(operations: readonly Operation[]): ReadonlyMap<string, Addition> {
  const additions = new Map<string, Addition>();
  for (const operation of operations) {
    if (operation.kind !== 'sadd') continue;
    const element = operation.value as string;
    const addition = additions.get(element) ?? { earliest: null, done: null, failed: null };
    additions.set(element, addition);
    if (operation.outcome === 'fail') addition.failed ??= operation;
    else if (addition.earliest === null || operation.call < addition.earliest.call) addition.earliest = operation;
    if (operation.certain && (addition.done === null || operation.ret < addition.done.ret)) addition.done = operation;
  }
  return additions;
}

function checkProvenance(read: Read, additions: ReadonlyMap<string, Addition>, findings: Findings): void {
  const { operation, elements } = read;
  if (elements.size < (operation.elements ?? []).length) {
    findings.add('doubled-write', [operation], `${nameOf(operation)} returned the same element twice.`);
  }
  for (const element of elements) {
    const { earliest, failed } = additions.get(element) ?? { earliest: null, failed: null };
    const what = `${nameOf(operation)} found ${show(element)}`;
    if (earliest !== null && earliest.call <= operation.ret) continue;
    if (earliest !== null) {
      findings.add('future-read', [earliest, operation], `${what} and completed before ${nameOf(earliest)} was sent.`);
    } else if (failed !== null) {
      findings.add(
        'fail-took-effect',
        [failed, operation],
        `${what}, which only ${nameOf(failed)} tried to add, but that operation failed.`,
      );
    } else findings.add('phantom-element', [operation], `${what}, which no client added.`);
  }
}

function checkGrowth(reads: readonly Read[], additions: ReadonlyMap<string, Addition>, findings: Findings): void {
  const bySize = [...reads].sort(
    (a, b) => a.elements.size - b.elements.size || order(a.operation.call, b.operation.call),
  );
  const done = [...additions.values()].map(({ done }) => done).filter((add) => add !== null);
  done.sort((a, b) => order(a.ret, b.ret));
  let smaller: Read | null = null;
  // The invocation time of this operation is a lower bound for when the current read and all larger reads happened.
  let floor: Operation | null = null;
  for (const read of bySize) {
    if (smaller !== null) checkContains(read, smaller, findings);
    const latest = latestCall(read, floor, additions);
    if (latest.call > read.operation.ret) reportReadOrder(read, latest, findings);
    checkComplete(read, latest, done, findings);
    floor = latest;
    smaller = read;
  }
}

function checkContains(read: Read, smaller: Read, findings: Findings): void {
  for (const element of smaller.elements) {
    if (read.elements.has(element)) continue;
    const why = `${show(element)} is in ${nameOf(smaller.operation)} but not in ${nameOf(read.operation)}, which has other elements, so neither read can have come first.`;
    findings.add('vanished-element', [smaller.operation, read.operation], why);
    return;
  }
}

function latestCall(read: Read, floor: Operation | null, additions: ReadonlyMap<string, Addition>): Operation {
  let latest = floor === null || floor.call < read.operation.call ? read.operation : floor;
  for (const element of read.elements) {
    const earliest = additions.get(element)?.earliest;
    if (earliest && earliest.call > latest.call) latest = earliest;
  }
  return latest;
}

function reportReadOrder(read: Read, latest: Operation, findings: Findings): void {
  const why = `${nameOf(read.operation)} completed before ${nameOf(latest)} was sent, but its result requires the opposite order.`;
  findings.add('vanished-element', [read.operation, latest], why);
}

/** Checks that a read contains every element whose `sadd` was acknowledged before the read can have happened. */
function checkComplete(read: Read, latest: Operation, done: readonly Operation[], findings: Findings): void {
  for (const add of done) {
    if (add.ret >= latest.call) return;
    if (read.elements.has(add.value as string)) continue;
    const why = `${nameOf(add)} was acknowledged before ${nameOf(latest)} was sent, but ${show(add.value)} is missing from ${nameOf(read.operation)}.`;
    findings.add('lost-element', [add, latest, read.operation], why);
    return;
  }
}
