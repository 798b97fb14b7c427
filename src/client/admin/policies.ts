/** Combines the policies of the cluster map with what the nodes report about their quotas. */
import { largestOf } from '../../base/arrays.ts';
import { slotOfPrefix } from '../../base/hash-slot.ts';
import {
  type EncodedPolicyChange,
  POLICY_OVERRIDES_VERSION,
  type Policy,
  type PolicyChange,
  quotaCostOf,
  storesExemption,
} from '../../base/policies.ts';
import { HISTORY_PREFIX, SCHEDULE_INDEX_PREFIX } from '../../base/protected-keys.ts';
import { mebibytesText } from '../../base/quantities.ts';
import { KeyvalError } from '../../errors.ts';
import { prefixText } from '../../protocol/error-texts.ts';
import type { QuotaFacts } from '../../protocol/node-facts.ts';
import type { Size } from '../../protocol/usage-tree.ts';
import type { NodeLink } from '../connection/node-link.ts';
import type { NodeStatus } from './cluster-status.ts';

export type { Policy, PolicyChange } from '../../base/policies.ts';

/** A policy, and the use of its quota. */
export interface PolicyInfo extends Policy {
  /**
   * The use on the fullest `node`, with the evictions and rejections of all nodes. It is absent if the policy has no
   * quota, if no node has replied, or if the user may read only a part of the prefix.
   */
  readonly use?: QuotaFacts & { readonly node: string };
}

/** The options of {@link ClusterAdmin.setPolicy}. */
export interface PolicyOptions {
  /** If true, sets a quota even if the prefix already uses more. The default is false. */
  readonly force?: boolean;
}

/** The result of {@link ClusterAdmin.setPolicy}. */
export interface PolicyResult {
  /** The risks of the policies that are now in effect, as sentences for an operator. */
  readonly warnings: readonly string[];
}

export type UpNode = Extract<NodeStatus, { state: 'up' }>;

/** Keys take up to a third more memory than their quota counts, and a node evicts from 88 % of its limit on. */
const QUOTAS_SHARE_MAX = 0.6;

export function encodeChange({ history, ...rest }: PolicyChange, isExempt = false): EncodedPolicyChange {
  if (history === 'inherit') return { ...rest, history: 'off', isExempt: false };
  return { ...rest, ...(history !== undefined && { history }), ...(isExempt && { isExempt }) };
}

/**
 * Checks that a node understands a change. An older one would ignore `eviction`, and confirm `history=off` while a
 * shorter prefix's history continues to record the keys.
 * @throws KeyvalError KV_VERSION otherwise.
 */
export function requireSupport(
  { endpoint, version }: NodeLink,
  policies: readonly Policy[],
  prefix: string,
  change: EncodedPolicyChange,
): void {
  const isExempt = storesExemption(policies, prefix, change);
  if (version >= POLICY_OVERRIDES_VERSION || (!isExempt && change.eviction === undefined)) return;
  const feature = isExempt ? "an exemption from a shorter prefix's history" : 'eviction in a policy';
  throw new KeyvalError(
    'KV_VERSION',
    `${feature} requires protocol version ${POLICY_OVERRIDES_VERSION}, but ${endpoint} has version ${version}; upgrade every node first, and remove any --hold-version (see keyval cluster status)`,
  );
}

export function withUse(policy: Policy, nodes: readonly UpNode[]): PolicyInfo {
  const uses = nodes.flatMap(({ address, quotas = [] }) =>
    quotas.filter(({ prefix }) => prefix === policy.prefix).map((use) => ({ ...use, node: address })),
  );
  const [fullest] = uses.sort((one, other) => other.usedBytes - one.usedBytes);
  if (fullest === undefined || policy.quotaBytes === undefined) return policy;
  const evictedKeys = uses.reduce((sum, use) => sum + use.evictedKeys, 0);
  const rejectedWrites = uses.reduce((sum, use) => sum + use.rejectedWrites, 0);
  const recent = uses.some((use) => use.hasRecentRejection) && { hasRecentRejection: true };
  return { ...policy, use: { ...fullest, evictedKeys, rejectedWrites, ...recent } };
}

export function findPolicyWarnings(policies: readonly Policy[], nodes: readonly UpNode[]): string[] {
  const totalBytes = policies.reduce((sum, { quotaBytes = 0 }) => sum + quotaBytes, 0);
  const dataNodes = nodes.filter(
    ({ memory, partitions }) => memory.maxBytes > 0 && partitions.primary + partitions.backup > 0,
  );
  const [smallest] = dataNodes.sort((one, other) => one.memory.maxBytes - other.memory.maxBytes);
  if (smallest === undefined || totalBytes <= smallest.memory.maxBytes * QUOTAS_SHARE_MAX) return [];
  return [
    `the quotas total ${mebibytesText(totalBytes)}, which is more than 60 % of the --max-memory of ${smallest.address} (${mebibytesText(smallest.memory.maxBytes)}), so the node can be full before they are reached; lower the quotas or raise --max-memory`,
  ];
}

/**
 * Checks that a change does not leave a quota below its use. `count` returns the keys with a prefix in the cluster.
 * @throws KeyvalError KV_OUT_OF_MEMORY if it does; the errors of `count`.
 */
export async function requireQuotaAboveUse(
  prefix: string,
  quotaBytes: number | 'off',
  policies: readonly Policy[],
  nodes: readonly UpNode[],
  count: (prefix: string) => Promise<Size>,
): Promise<void> {
  const quotas = policies.filter((policy) => policy.quotaBytes !== undefined);
  const old = quotas.find((policy) => policy.prefix === prefix);
  const others = quotas.filter((policy) => policy !== old);
  // The keys of a removed quota count against the enclosing one from then on.
  const target =
    quotaBytes === 'off'
      ? old && others.findLast((policy) => prefix.startsWith(policy.prefix))
      : { prefix, quotaBytes };
  if (target?.quotaBytes === undefined || (quotaBytes !== 'off' && quotaBytes >= (old?.quotaBytes ?? Infinity))) return;
  const limit = target.quotaBytes;
  if (nodes.every(({ memory, heldKeys }) => quotaCostOf(memory.usedBytes, heldKeys) <= limit)) return;
  const reported = nodes.flatMap(({ quotas = [] }) => {
    const own = quotas.filter((use) => use.prefix === prefix || use.prefix === target.prefix);
    return old !== undefined && own.length > 0 ? [own.reduce((sum, use) => sum + use.usedBytes, 0)] : [];
  });
  const usedBytes = reported.length > 0 ? largestOf(reported) : await estimateUse(target.prefix, others, nodes, count);
  if (usedBytes <= limit) return;
  throw new KeyvalError(
    'KV_OUT_OF_MEMORY',
    `${prefixText(target.prefix)} would use ${mebibytesText(usedBytes)} of a quota of ${mebibytesText(limit)}, and immediately evict keys or reject writes; raise that quota or delete keys first, or continue anyway with --force (force: true in a program)`,
  );
}

/** Estimates what the keys with a prefix use on the fullest node, except those that fall under other `quotas`. */
async function estimateUse(
  prefix: string,
  quotas: readonly Policy[],
  nodes: readonly UpNode[],
  count: (prefix: string) => Promise<Size>,
): Promise<number> {
  const inner = quotas.map((policy) => policy.prefix).filter((name) => name !== prefix && name.startsWith(prefix));
  const outermost = inner.filter((name) => !inner.some((other) => other !== name && name.startsWith(other)));
  const costOf = async (name: string): Promise<number> => {
    const starts = name === '' ? [''] : ['', HISTORY_PREFIX, SCHEDULE_INDEX_PREFIX];
    const sizes = await Promise.all(starts.map((start) => count(start + name)));
    return sizes.reduce((sum, { bytes, keys }) => sum + quotaCostOf(bytes, keys), 0);
  };
  let bytes = await costOf(prefix);
  for (const name of outermost) bytes -= await costOf(name);
  if (slotOfPrefix(Buffer.from(prefix)) >= 0) return bytes;
  return bytes * largestOf(nodes.map(({ partitions: { primary, backup, total } }) => (primary + backup) / total));
}
