/**
 * Subtracts the age of a backup from its TTLs, so that a restore does not bring back keys that have expired since
 * (S26).
 */
import { CLOCK_BEHIND_MS_MAX, DOWNTIME_MS_MAX, downtimeMs } from '../../base/downtime.ts';
import type { BackupHead } from '../../durable/backup-format.ts';
import type { BackupPartition, BackupRows } from '../../durable/backup-reader.ts';

export class RowExpiry {
  /** `--keep-expired`: every key gets the TTL that it had in the backup. */
  readonly keepsExpired: boolean;
  readonly #unixMs: () => number;
  /**
   * The Unix time (ms) at which the current partition was backed up, or null if the backup's TTLs do not count
   * downtime.
   */
  #savedUnixMs: number | null = null;
  /** A warning that the clock may be wrong, set when a key expires because the backup seems very old. */
  warning: string | null = null;

  constructor(keepsExpired: boolean, unixMs: () => number) {
    this.keepsExpired = keepsExpired;
    this.#unixMs = unixMs;
  }

  /** Starts a new partition of the backup. Later rows are aged from the time at which it was saved. */
  onPartition(
    { unixMs }: Pick<BackupPartition, 'unixMs'>,
    { countsDowntime }: Pick<BackupHead, 'countsDowntime'>,
  ): void {
    this.#savedUnixMs = countsDowntime ? unixMs : null;
  }

  /** Returns the TTL that the row has left now, or null if it has expired. 0 means that the row has no TTL. */
  remainingMs({ ttlMs }: { readonly ttlMs: number }): number | null {
    if (ttlMs === 0 || this.#savedUnixMs === null) return ttlMs;
    const ageMs = downtimeMs(this.#savedUnixMs, this.#unixMs());
    if (ageMs < ttlMs) return ttlMs - ageMs;
    if (ageMs > DOWNTIME_MS_MAX && !this.keepsExpired) {
      this.warning ??= `${this.#describeTimes(this.#savedUnixMs)}. If the clock is wrong, correct it and restore again to add the keys that were left out as expired`;
    }
    return null;
  }

  /**
   * Returns an error message if this machine's clock is behind the time of the backup, which would bring expired keys
   * back. Otherwise returns null.
   */
  clockProblem({ hasTtls }: BackupRows): string | null {
    if (this.keepsExpired || this.#savedUnixMs === null) return null;
    if (this.#unixMs() >= this.#savedUnixMs - CLOCK_BEHIND_MS_MAX || !hasTtls) return null;
    return `${this.#describeTimes(this.#savedUnixMs)}, so expired keys cannot be recognized. Correct the clock, or use --keep-expired to restore every key with the TTL that it had in the backup`;
  }

  #describeTimes(savedUnixMs: number): string {
    const [saved, now] = [savedUnixMs, this.#unixMs()].map((unixMs) => new Date(unixMs).toISOString());
    return `the backup was made at ${saved}, but the clock of this machine shows ${now}`;
  }
}
