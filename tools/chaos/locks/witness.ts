/**
 * Checks mutual exclusion independently of the history checker. A counter that is incremented under a lock loses an
 * update if two holders overlap, and detecting that needs no clock. The fencing check finds writes that were accepted
 * with an old token after a newer token had been granted.
 */
import type { Operation } from '../../../src/testing/checkers/index.ts';
import { PrefixBest } from '../../../src/testing/checkers/prefix-best.ts';
import type { Grants, LockGrant } from './grants.ts';
import { type Kind, partsOf } from './hot-keys.ts';

/** Describes each fenced write that was accepted although a newer token had been granted. */
export function letThrough(operations: readonly Operation[], grants: Grants): string[] {
  const answeredAt = ({ acquire }: LockGrant): number => acquire.ret;
  const byToken = (one: LockGrant, other: LockGrant): number => Number(one.token - other.token);
  const newest = new Map([...grants].map(([tag, list]) => [tag, new PrefixBest(list, answeredAt, byToken)]));
  return operations.flatMap((write) => {
    const tag = partsOf(write.key)?.tag;
    if (write.kind !== 'fwrite' || write.accepted !== true || tag === undefined) return [];
    const before = newest.get(tag)?.before(write.call)?.token ?? 0n;
    if (before <= BigInt(write.token as string)) return [];
    return [`${write.key}: ${write.client}'s write ${write.id} under ${write.token} was let through behind ${before}`];
  });
}

/** Counts the increments that lock holders made to one counter key, by outcome. */
export interface Sections {
  readonly key: string;
  readonly acknowledged: number;
  /** The increments whose outcome is unknown. */
  readonly unknown: number;
}

const counters: ReadonlySet<Kind> = new Set(['lock', 'count']);

export function sectionsIn(operations: readonly Operation[]): Sections[] {
  const puts = operations.filter(({ kind, key }) => kind === 'put' && counters.has(partsOf(key)?.kind as Kind));
  return [...Map.groupBy(puts, ({ key }) => key)].map(([key, own]) => ({
    key,
    acknowledged: own.filter(({ outcome }) => outcome === 'ok').length,
    unknown: own.filter(({ outcome }) => outcome === 'unknown').length,
  }));
}

/** Returns a message for each counter that is unreadable, or whose final value does not match the increments made. */
export function miscounted(sections: readonly Sections[], sums: ReadonlyMap<string, number | null>): string[] {
  return sections.flatMap(({ key, acknowledged, unknown }) => {
    const sum = sums.get(key) ?? null;
    if (sum === null) return [`${key} could not be read at the end`];
    if (sum >= acknowledged && sum <= acknowledged + unknown) return [];
    return [`${key} holds ${sum} after ${acknowledged} acknowledged sections and ${unknown} that nobody knows of`];
  });
}

/**
 * Checks that fencing tokens kept increasing. Each lock is acquired once more after the run, and a message is returned
 * for each lock whose final token is missing or not higher than all earlier ones.
 */
export function tokensBack(grants: Grants, last: ReadonlyMap<number, bigint | null>): string[] {
  return [...grants].flatMap(([tag, list]) => {
    const token = last.get(tag) ?? null;
    const before = list.at(-1)?.token ?? 0n;
    if (token === null) return [`lock ${tag} could not be taken at the end`];
    return token > before ? [] : [`lock ${tag} was granted under ${token} behind ${before}`];
  });
}
