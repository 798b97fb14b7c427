/**
 * Checks that every value read has a source: a write that could have been the most recent one. That write must have
 * started before the read completed, and must not have been definitely overwritten before the read started:
 *
 *     source    ├──┤
 *     write          ├──┤                stale, because source.ret < write.call and write.ret < read.call
 *     read                 ├──┤
 *
 * For a read that finds no key, the possible sources are deletes, expiries and the initial empty state.
 */

import { nameOf, show } from '../describe.ts';
import type { Findings } from '../finding.ts';
import type { Operation, Value } from '../history/operation.ts';
import { order, PrefixBest } from '../prefix-best.ts';
import type { Rule } from '../rules.ts';
import type { RegisterHistory } from './register-history.ts';
import { NONE, type RegisterOperation } from './register-operation.ts';
import { ABSENT } from './value-table.ts';

/**
 * A possible origin of a value. The value can exist from time `from`, and any write invoked after `until` definitely
 * overwrites it.
 */
interface Source {
  readonly from: number;
  readonly until: number;
  /** The operation that produced the value, or null for the key's initial value. */
  readonly operation: RegisterOperation | null;
}

type SourcesByValue = ReadonlyMap<number, PrefixBest<Source>>;

export function checkSources(history: RegisterHistory, findings: Findings): void {
  const sources = indexSources(history);
  const writes = new PrefixBest(
    history.operations.filter(({ certain, changes }) => certain && changes),
    ({ ret }) => ret,
    (a, b) => order(a.call, b.call),
  );
  for (const observer of history.operations) {
    if (findings.enough) return;
    if (!observer.certain || observer.needs === NONE || isComputed(history, observer.needs)) continue;
    const overwrite = writes.before(observer.call);
    const source = sources.get(observer.needs)?.upTo(observer.ret);
    if (source === undefined) findings.add(...describeMissing(history, observer, overwrite));
    else if (overwrite !== undefined && source.until < overwrite.call) {
      findings.add(...describeOverwritten(history, observer, source, overwrite));
    }
  }
}

/** Returns true if the value is an integer that an increment with an unknown outcome could have produced. */
function isComputed(history: RegisterHistory, value: number): boolean {
  return history.dynamic && value !== ABSENT && history.values.integerOf(value) !== null;
}

function indexSources(history: RegisterHistory): SourcesByValue {
  const lists = new Map<number, Source[]>();
  const add = (value: number, source: Source) => {
    const list = lists.get(value);
    if (list === undefined) lists.set(value, [source]);
    else list.push(source);
  };
  add(history.initial, { from: Number.NEGATIVE_INFINITY, until: Number.NEGATIVE_INFINITY, operation: null });
  // An increment preserves the TTL, so a key can still expire after an increment has replaced the value that set the
  // TTL.
  const increments = history.operations.some(({ source }) => source.kind === 'incr');
  for (const operation of history.operations) {
    const { changes, makes, call, ret, lifetime } = operation;
    if (changes && makes !== NONE) add(makes, { from: call, until: ret, operation });
    if (lifetime < Number.POSITIVE_INFINITY) {
      add(ABSENT, { from: call + lifetime, until: increments ? Number.POSITIVE_INFINITY : ret, operation });
    }
  }
  const index = (list: readonly Source[]) =>
    new PrefixBest(
      list,
      ({ from }) => from,
      (a, b) => order(a.until, b.until),
    );
  return new Map([...lists].map(([value, list]) => [value, index(list)]));
}

type Breach = [rule: Rule, operations: readonly Operation[], why: string];

/** Describes the violation for a read of a value that no write could have produced before the read completed. */
function describeMissing(
  history: RegisterHistory,
  observer: RegisterOperation,
  overwrite: RegisterOperation | undefined,
): Breach {
  if (observer.needs === ABSENT) return describeLostWrite(history, observer, overwrite);
  const value = history.values.valueOf(observer.needs);
  const [rule, culprit, why] = explainMissing(history.sources, value, observer.source);
  return [rule, culprit === null ? [observer.source] : [culprit, observer.source], why];
}

/**
 * Explains why a value that was read has no valid source: it was never written, its only write failed, or it was
 * written after the read. Returns the violated rule, the related write if any, and the explanation.
 */
export function explainMissing(
  operations: readonly Operation[],
  value: Value,
  observer: Operation,
): [rule: Rule, culprit: Operation | null, why: string] {
  const writers = operations.filter((operation) => writtenBy(operation) === value);
  const possible = writers.find(({ outcome, accepted }) => outcome !== 'fail' && accepted !== false);
  const what = `${nameOf(observer)} found ${show(value)}`;
  if (possible !== undefined) {
    return ['future-read', possible, `${what} and completed before ${nameOf(possible)} was sent.`];
  }
  const failed = writers[0];
  if (failed !== undefined) {
    return [
      'fail-took-effect',
      failed,
      `${what}, which only ${nameOf(failed)} tried to write, but that operation failed.`,
    ];
  }
  return [observer.kind === 'cas' ? 'cas-wrong-match' : 'phantom-value', null, `${what}, which no client wrote.`];
}

function writtenBy({ kind, value, found }: Operation): Value | undefined {
  if (kind === 'put' || kind === 'cas') return value;
  return kind === 'incr' ? found : undefined;
}

function describeOverwritten(
  history: RegisterHistory,
  observer: RegisterOperation,
  source: Source,
  overwrite: RegisterOperation,
): Breach {
  if (observer.needs === ABSENT) return describeLostWrite(history, observer, overwrite);
  const { kind } = observer.source;
  const deleted = overwrite.makes === ABSENT;
  const stale = deleted ? 'resurrected-delete' : 'stale-read';
  const written = source.operation === null ? [] : [source.operation.source];
  const why =
    `${nameOf(observer.source)} found ${show(history.values.valueOf(observer.needs))}, but ${nameOf(overwrite.source)} ` +
    `had already ${deleted ? 'deleted' : 'overwritten'} that value. Either the response is stale or the old write was ` +
    'applied again.';
  return [
    kind === 'cas' && observer.changes ? 'cas-wrong-match' : stale,
    [...written, overwrite.source, observer.source],
    why,
  ];
}

/**
 * Describes the violation for an operation that found the key missing although it had been written and nothing could
 * have removed it.
 */
function describeLostWrite(
  history: RegisterHistory,
  observer: RegisterOperation,
  overwrite: RegisterOperation | undefined,
): Breach {
  const proof = overwrite === undefined ? [observer.source] : [overwrite.source, observer.source];
  const written =
    overwrite === undefined ? 'the key had a value from the start' : `${nameOf(overwrite.source)} had completed`;
  const why = `${nameOf(observer.source)} found the key absent, but ${written} and nothing can have removed the value`;
  if (overwrite?.source.ttl !== undefined) {
    return ['early-expiry', proof, `${why} yet, because its TTL had not elapsed.`];
  }
  const { kind } = observer.source;
  const rule: Rule =
    kind === 'cas' && observer.changes ? 'cas-wrong-match' : kind === 'del' ? 'wrong-found' : 'lost-write';
  return [rule, proof, `${why}${history.expires ? ' by then' : ''}.`];
}
