/** States whether the user can get a value back after deleting or replacing it. */
import type { QuotaDocument } from '../../documents/quota-json.ts';
import { formatBytes } from '../shared/format.ts';

/**
 * `isRecording` is undefined if the history could not be read. `quotas` has only those that the user may see, and their
 * use can grow, so the text never promises that a restore will succeed.
 */
export function describeUndo(
  key: string,
  { bytes, ttlMs }: { readonly bytes: number; readonly ttlMs: number | undefined },
  isRecording: boolean | undefined,
  quotas: readonly Pick<QuotaDocument, 'prefix' | 'quotaBytes' | 'unevictableBytes'>[],
): string {
  if (isRecording === false) return 'This cannot be undone.';
  if (ttlMs !== undefined) return 'This cannot be undone, because a history does not save values with a TTL.';
  if (isRecording === undefined) return 'The history could not be read, so you may be unable to undo this.';
  const [quota] = quotas
    .filter(({ prefix }) => key.startsWith(prefix))
    .sort((a, b) => b.prefix.length - a.prefix.length);
  const saved = 'The history will save the current value';
  return quota && quota.unevictableBytes + bytes > quota.quotaBytes
    ? `${saved}, but the quota is too full to restore it. You can still download it.`
    : `${saved}. Undoing this needs at least ${formatBytes(bytes)} of free memory, also within any quota.`;
}
