/** Describes the effects of `keyval policy set` that an operator may not expect. */
import { historyPolicyOf, type Policy, type PolicyChange, storesExemption } from '../../base/policies.ts';
import type { PoliciesAnswer } from '../../protocol/cluster-facts.ts';
import { quoted } from '../shared/key.ts';
import { durationText } from '../shared/table.ts';
import { exactTimeText } from '../shared/time.ts';

/** Returns the remarks on a change, given the policies `before` it. */
export function remarksOn(prefix: string, change: PolicyChange, before: readonly Policy[]): string[] {
  const old = before.find((policy) => policy.prefix === prefix);
  const bare = (name: string): string => name.replaceAll(/[{}'"]/g, '').toLowerCase();
  const similar = old ? undefined : before.find((policy) => bare(policy.prefix) === bare(prefix));
  if (similar) return [`${quoted(prefix)} matches other keys than ${quoted(similar.prefix)}, which has a policy too`];
  const enclosing = before.filter((policy) => policy !== old && prefix.startsWith(policy.prefix));
  const quota = enclosing.findLast(({ quotaBytes }) => quotaBytes !== undefined);
  const remarks = remarksOnHistory(old ?? { prefix }, change, enclosing);
  if (change.quotaBytes === 'off' && old?.quotaBytes !== undefined && quota?.eviction !== undefined)
    remarks.push(`the keys now count against the quota of ${quoted(quota.prefix)}, which evicts those that have a TTL`);
  return remarks;
}

function remarksOnHistory(old: Policy, change: PolicyChange, enclosing: readonly Policy[]): string[] {
  const { history } = change;
  if (
    change.history === 'off' &&
    typeof old.history !== 'number' &&
    !storesExemption(enclosing, old.prefix, { history: 'off' })
  )
    return change.quotaBytes === 'off'
      ? []
      : ['no shorter prefix has a history, so the prefix has no exemption; repeat the command after setting one'];
  const inherited = enclosing.findLast((policy) => policy.history !== undefined);
  if (history === 'inherit' && typeof inherited?.history === 'number') return [];
  const wasRecorded = typeof (old.history ?? inherited?.history) === 'number';
  return wasRecorded && typeof history === 'string'
    ? ['the saved versions remain until they expire; keyval history --purge deletes them']
    : [];
}

/** Returns a remark if a change has restarted a history that existed, which limits rollbacks to earlier times. */
export function remarksOnRollback(prefix: string, before: readonly Policy[], after: PoliciesAnswer): string[] {
  const policy = historyPolicyOf(after.policies, Buffer.from(prefix));
  const previous = policy && historyPolicyOf(before, Buffer.from(policy.prefix));
  if (!policy || !previous || previous.historySinceMs === policy.historySinceMs) return [];
  const earlier = after.earlierHistories?.find((rules) => rules.prefix === policy.prefix);
  const subject = `for the keys of ${quoted(policy.prefix)}, keyval rollback --at`;
  if (earlier === undefined) return [`${subject} cannot reach back beyond this change, but --to can`];
  const { history, historyTtlMs, historySinceMs } = earlier;
  return [
    `the change applies from now on; ${subject} reaches back to ${exactTimeText(historySinceMs)}, and applies history=${history} and a TTL of ${durationText(historyTtlMs)} to earlier times`,
  ];
}
