/** Applies and encodes the policies of the cluster map, and the command that changes one of them (Q1). */
import { compareKeys } from '../base/byte-order.ts';
import {
  type EncodedPolicyChange,
  EVICTION_CHANGES,
  findPolicyError,
  HISTORY_TTL_MS_DEFAULT,
  POLICIES_MAX,
  POLICY_OVERRIDES_VERSION,
  type Policy,
} from '../base/policies.ts';
import type { Applied, ClusterMap } from './cluster-map.ts';
import { earlierHistoriesAfter } from './earlier-histories.ts';
import type { JsonFields } from './json-fields.ts';
import { UNIX_MS_MAX } from './record-fields.ts';
import { POLICIES_VERSION } from './versions.ts';

export interface PolicyCommand extends EncodedPolicyChange {
  readonly kind: 'policy';
  readonly prefix: string;
  readonly nowMs: number;
}

const ANY_TEXT = /^/;
const utf8 = new TextEncoder();

/** Returns the lowest cluster version that can encode a change. */
export function versionOfPolicyChange({ isExempt, eviction }: EncodedPolicyChange): number {
  return isExempt || eviction !== undefined ? POLICY_OVERRIDES_VERSION : POLICIES_VERSION;
}

export function changePolicy(clusterMap: ClusterMap, command: PolicyCommand): Applied {
  const { prefix } = command;
  const { policies: before = [], earlierHistories: unchanged = [], ...rest } = clusterMap;
  const old = before.find((policy) => policy.prefix === prefix) ?? { prefix };
  const next = withChange(old, command);
  const others = before.filter((policy) => policy !== old);
  const hasRule = next.quotaBytes !== undefined || next.history !== undefined;
  let refused = findPolicyError(prefix, command);
  if (command.historyTtlMs !== undefined && typeof next.history !== 'number')
    refused ??= 'the prefix has no history to which the TTL could apply; set the history together with it';
  if ((command.eviction ?? 'inherit') !== 'inherit' && next.quotaBytes === undefined)
    refused ??= 'eviction requires a quota on the same prefix; set the quota together with it';
  if (hasRule && others.length >= POLICIES_MAX)
    refused ??= `a cluster can have at most ${POLICIES_MAX} policies; remove one, or use a shorter prefix for several`;
  const isSame = old.quotaBytes === next.quotaBytes && old.eviction === next.eviction && hasSameHistory(old, next);
  if (refused !== null || isSame) return { clusterMap, refused };
  // The keys of a removed setting fall to the enclosing history, whose rules did not apply to their earlier writes.
  const heir =
    old.history !== undefined && next.history === undefined
      ? others.findLast((policy) => policy.history !== undefined && prefix.startsWith(policy.prefix))
      : undefined;
  const policies = others.map((policy) =>
    policy === heir && heir.history !== 'off' ? { ...policy, historySinceMs: command.nowMs } : policy,
  );
  if (hasRule) policies.push(next);
  policies.sort(byPrefix);
  const isTracked = !hasSameHistory(old, next) && rest.settings.clusterVersion >= POLICY_OVERRIDES_VERSION;
  const earlierHistories = isTracked ? earlierHistoriesAfter(clusterMap, policies, command) : unchanged;
  const lists = { ...(policies.length > 0 && { policies }), ...(earlierHistories.length > 0 && { earlierHistories }) };
  return { clusterMap: { ...rest, version: clusterMap.version + 1, ...lists }, refused: null };
}

function withChange(old: Policy, change: PolicyCommand): Policy {
  const {
    prefix,
    nowMs,
    quotaBytes = old.quotaBytes,
    eviction = old.eviction ?? 'inherit',
    history = old.history,
  } = change;
  const quota = typeof quotaBytes === 'number' && { quotaBytes, ...(eviction !== 'inherit' && { eviction }) };
  const isExempt = change.history === undefined ? old.history === 'off' : change.history === 'off' && change.isExempt;
  if (isExempt) return { prefix, ...quota, history: 'off' };
  if (typeof history !== 'number') return { prefix, ...quota };
  const historyTtlMs = change.historyTtlMs ?? old.historyTtlMs ?? HISTORY_TTL_MS_DEFAULT;
  const next = { prefix, ...quota, history, historyTtlMs };
  return { ...next, historySinceMs: hasSameHistory(old, next) ? (old.historySinceMs as number) : nowMs };
}

function hasSameHistory(one: Policy, other: Policy): boolean {
  return one.history === other.history && one.historyTtlMs === other.historyTtlMs;
}

function byPrefix(one: Policy, other: Policy): number {
  return compareKeys(utf8.encode(one.prefix), utf8.encode(other.prefix));
}

// A command is `prefix, nowMs, quotaBytes, history, historyTtlMs`, with '' for an unchanged field and 0 for 'off'. From
// version 10, `isExempt, eviction` follow if either is set. A policy in the map is encoded like the command that creates it.

export function itemsOfPolicyChange(change: Omit<PolicyCommand, 'kind'>): readonly unknown[] {
  const { prefix, nowMs, quotaBytes, history, historyTtlMs, isExempt, eviction = '' } = change;
  const numbers = [quotaBytes, history, historyTtlMs].map((field) => (field === 'off' ? 0 : (field ?? '')));
  return [prefix, nowMs, ...numbers, ...(isExempt || eviction ? [isExempt ? 1 : 0, eviction] : [])];
}

export function readPolicyCommand(fields: JsonFields): PolicyCommand {
  const prefix = fields.text(ANY_TEXT);
  const nowMs = fields.integer(UNIX_MS_MAX);
  const [quotaBytes, history, historyTtlMs] = [0, 1, 2].map(() => fields.optional(() => fields.integer()));
  const [isExempt, eviction] = fields.isAtEnd
    ? []
    : [fields.flag(), fields.optional(() => fields.choice(EVICTION_CHANGES))];
  return {
    kind: 'policy',
    prefix,
    nowMs,
    ...(quotaBytes != null && { quotaBytes: quotaBytes || 'off' }),
    ...(history != null && { history: history || 'off' }),
    ...(historyTtlMs != null && { historyTtlMs }),
    ...(isExempt && { isExempt }),
    ...(eviction != null && { eviction }),
  };
}

export function itemOfPolicies(policies: readonly Policy[]): readonly unknown[] {
  return policies.map((policy) =>
    itemsOfPolicyChange({ ...policy, isExempt: policy.history === 'off', nowMs: policy.historySinceMs ?? 0 }),
  );
}

/** Reads the policies of a cluster map, and marks `fields` as invalid unless the reducer could have produced them. */
export function readPolicies(fields: JsonFields, format: number): Policy[] {
  const commands = fields.records(POLICIES_MAX, readPolicyCommand);
  const policies = commands.map((command) => withChange({ prefix: command.prefix }, command));
  const isValid = (policy: Policy, at: number): boolean =>
    findPolicyError(policy.prefix, policy) === null && (at === 0 || byPrefix(policies[at - 1] as Policy, policy) < 0);
  if (policies.length === 0 || !policies.every(isValid)) fields.isBad = true;
  if (commands.some((command) => versionOfPolicyChange(command) > format)) fields.isBad = true;
  return policies;
}
