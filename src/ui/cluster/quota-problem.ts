/** Decides whether a quota needs attention. */
import { QUOTA_FULL_SHARE, QUOTA_NEARLY_FULL_SHARE } from '../../base/quota-shares.ts';
import type { QuotaDocument } from '../../documents/quota-json.ts';

/** Returns null unless writes are rejected or soon will be. A cache that evicts is nearly full and still healthy. */
export function problemOf(quota: QuotaDocument): { tone: 'danger' | 'warning'; label: string } | null {
  const share = quota.unevictableBytes / quota.quotaBytes;
  if (share >= QUOTA_FULL_SHARE) return { tone: 'danger', label: 'full' };
  if (quota.hasRecentRejection) return { tone: 'danger', label: 'writes rejected' };
  return share >= QUOTA_NEARLY_FULL_SHARE ? { tone: 'warning', label: 'nearly full' } : null;
}
