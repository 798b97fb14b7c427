/** Defines and validates a node's options for hot keys. */
import { type Kinds, number } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';

export interface HotOptions {
  /**
   * The number of reads per second above which a key counts as hot, so that its primary offers copies of it to other
   * nodes. 0 disables hot-key detection. Default: 1,000.
   */
  readonly hotReads?: number;
  /**
   * The maximum age of a cached copy of a key on other nodes and in clients' near caches, in milliseconds (50 to
   * 60,000). 0 disables copies. Default: 1,000.
   */
  readonly hotCopyMs?: number;
}

export const hotKinds: Kinds<HotOptions> = { hotReads: number, hotCopyMs: number };
export const defaultHotSettings: Required<HotOptions> = { hotReads: 1000, hotCopyMs: 1000 };
export const HOT_READS_MAX = 1_000_000_000;
const HOT_COPY_MS_MIN = 50;
const HOT_COPY_MS_MAX = 60_000;

/**
 * Validates the hot-key options and fills in their defaults.
 * @throws KeyvalError KV_USAGE if a value is out of range.
 */
export function hotSettingsOf(options: HotOptions): Required<HotOptions> {
  const { hotReads = defaultHotSettings.hotReads, hotCopyMs = defaultHotSettings.hotCopyMs } = options;
  if (!isWithin(hotReads, 0, HOT_READS_MAX))
    throw new KeyvalError('KV_USAGE', `--hot-reads must be an integer from 0 to ${HOT_READS_MAX}, got ${hotReads}`);
  if (hotCopyMs !== 0 && !isWithin(hotCopyMs, HOT_COPY_MS_MIN, HOT_COPY_MS_MAX)) {
    const rule = `from ${HOT_COPY_MS_MIN}ms to ${HOT_COPY_MS_MAX / 1000}s, or 0 to disable copies`;
    throw new KeyvalError('KV_USAGE', `--hot-copy must be ${rule}, got ${hotCopyMs}ms`);
  }
  return { hotReads, hotCopyMs };
}

function isWithin(value: number, min: number, max: number): boolean {
  return Number.isInteger(value) && value >= min && value <= max;
}
