/** Tracks the rules under which the keys of a history were recorded before its policy last changed (Q1). */
import { type HistoryRules, isRecording, type Policy } from '../base/policies.ts';
import type { ClusterMap } from './cluster-map.ts';

/**
 * Returns the `earlierHistories` of the map in which the history setting of `prefix` has changed, which results in the
 * policies `after`.
 */
export function earlierHistoriesAfter(
  { policies: before = [], earlierHistories = [] }: ClusterMap,
  after: readonly Policy[],
  { prefix, nowMs }: { readonly prefix: string; readonly nowMs: number },
): HistoryRules[] {
  const deciderOf = (policies: readonly Policy[], name: string): Policy | undefined =>
    policies.findLast((policy) => policy.history !== undefined && name.startsWith(policy.prefix));
  const earlierOf = (policy: Policy): HistoryRules | undefined =>
    earlierHistories.find((earlier) => earlier.prefix === policy.prefix);
  const oldestRulesOf = (policy: HistoryRules): HistoryRules => {
    const earlier = earlierOf(policy);
    return earlier !== undefined && nowMs - earlier.historyTtlMs < policy.historySinceMs ? earlier : policy;
  };
  const changed = deciderOf(after, prefix);
  return after.filter(isRecording).flatMap((policy) => {
    if (policy !== changed) return earlierOf(policy) ?? [];
    // The two differ if the policy inherits the keys of a removed setting.
    const [ofChanged, ofOthers] = [deciderOf(before, prefix), deciderOf(before, policy.prefix)];
    if (!isRecording(ofChanged) || !isRecording(ofOthers)) return [];
    const [one, other] = [oldestRulesOf(ofChanged), oldestRulesOf(ofOthers)];
    return {
      prefix: policy.prefix,
      history: Math.min(policy.history, one.history, other.history),
      historyTtlMs: Math.min(policy.historyTtlMs, one.historyTtlMs, other.historyTtlMs),
      historySinceMs: Math.max(one.historySinceMs, other.historySinceMs),
    };
  });
}
