/** Describes the effects of `keyval policy set` that an operator may not expect. */
import { type Policy, type PolicyChange, storesExemption } from '../../base/policies.ts';
import { quoted } from '../shared/key.ts';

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
  if (history === 'inherit' && typeof inherited?.history === 'number')
    return old.history !== 'off'
      ? []
      : [
          `the history of ${quoted(inherited.prefix)} now applies, and keyval rollback --at cannot reach back beyond this change for any of its keys`,
        ];
  const wasRecorded = typeof (old.history ?? inherited?.history) === 'number';
  return wasRecorded && typeof history === 'string'
    ? ['the saved versions remain until they expire; keyval history --purge deletes them']
    : [];
}
