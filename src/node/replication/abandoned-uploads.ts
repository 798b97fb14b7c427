/**
 * Discards large values that a former primary uploaded to this node but whose log entries will never arrive. A primary
 * that is still connected requests such cleanup itself (upload-drops.ts).
 */
import { UPLOAD_IDLE_MS } from '../connection/client-uploads.ts';
import type { PartitionBackup } from '../partition/partition-backup.ts';
import type { Peer } from '../peers/peer.ts';

/**
 * Discards idle uploads from disconnected peers. A peer that is still the primary of a local backup is skipped, because
 * it may reconnect and send the log entries. Call it on every tick.
 */
export function dropLeftUploads(
  peers: readonly Peer[],
  backups: readonly (PartitionBackup | null)[],
  nowMs: number,
): void {
  for (const { uploads, control, slot } of peers) {
    if (uploads.bytes === 0 || control !== null || backups.some((backup) => backup?.primaryMember === slot)) continue;
    uploads.dropIdle(nowMs, UPLOAD_IDLE_MS);
  }
}
