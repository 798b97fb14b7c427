/** Selects the quotas that the status and the usage report. */
import { startsWith } from '../../base/bytes.ts';
import { KeyvalError } from '../../errors.ts';
import type { ClusterAdmin } from './cluster-admin.ts';
import { type PolicyInfo, type UpNode, withUse } from './policies.ts';
import type { Usage } from './usage-survey.ts';

export type QuotaUse = NonNullable<PolicyInfo['use']>;

/** Returns the use of each quota that the nodes report. */
export function quotasOfNodes(nodes: readonly UpNode[]): QuotaUse[] {
  const byPrefix = new Map(nodes.flatMap(({ quotas = [] }) => quotas.map((quota) => [quota.prefix, quota] as const)));
  return [...byPrefix.values()].flatMap((quota) => withUse(quota, nodes).use ?? []);
}

/**
 * Returns the use of the quotas that apply to the counted keys. It sends no request if the cluster has no policies. If
 * the policies are unavailable, it returns none, so that the count is still reported.
 */
export async function quotasOfUsage(admin: ClusterAdmin, { prefix, hasPolicies }: Usage): Promise<QuotaUse[]> {
  if (!hasPolicies) return [];
  const policies = await admin.policies().catch((error: unknown) => {
    if (error instanceof KeyvalError) return [];
    throw error;
  });
  const quotas = policies.filter(({ quotaBytes }) => quotaBytes !== undefined);
  const enclosing = quotas.findLast((quota) => startsWith(prefix, Buffer.from(quota.prefix)));
  return quotas
    .filter((quota) => quota === enclosing || startsWith(Buffer.from(quota.prefix), prefix))
    .flatMap(({ use }) => use ?? []);
}
