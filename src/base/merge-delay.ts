/** The values of `store-merge`, which is how long a SQLite store may leave changes in its log (S38). */
import { parseDurationMs } from './quantities.ts';

/** A delay in milliseconds, or `size` for merging a log only when it is large. */
export type StoreMerge = number | 'size';

export const DEFER_MS_DEFAULT = 30_000;
/** The `deferMs` of a store's batches with `store-merge=size`. */
export const MERGE_BY_SIZE: number = Number.POSITIVE_INFINITY;
export const STORE_MERGE_RULE = 'size, a duration from 1s to 5m, immediate or auto';
/** The number that represents `size` in the protocol. */
const SIZE_CODE = 0xffff_ffff;
const DEFER_MS_MIN = 1000;
const DEFER_MS_MAX = 300_000;

/** Returns true if `ms` is a valid delay, or 0 for immediate merges. */
export function isMergeDelay(ms: number): boolean {
  return ms === 0 || (ms >= DEFER_MS_MIN && ms <= DEFER_MS_MAX);
}

/** Parses the setting as an operator types it. Returns null if it is invalid. */
export function parseStoreMerge(text: string): StoreMerge | null {
  if (text === 'size') return text;
  if (text === 'auto') return DEFER_MS_DEFAULT;
  const ms = text === 'immediate' ? 0 : parseDurationMs(text);
  return ms !== null && isMergeDelay(ms) ? ms : null;
}

export function formatStoreMerge(setting: StoreMerge = 0): string {
  if (setting === 'size') return setting;
  return setting === 0 ? 'immediate' : `${setting / 1000}s`;
}

export const encodeStoreMerge = (setting: StoreMerge): number => (setting === 'size' ? SIZE_CODE : setting);
export const decodeStoreMerge = (code: number): StoreMerge => (code === SIZE_CODE ? 'size' : code);

export function deferMsOf(setting: StoreMerge = 0): number {
  return setting === 'size' ? MERGE_BY_SIZE : setting;
}
