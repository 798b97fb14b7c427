/** Formats numbers, sizes and times for the dashboard. */
import { bytesText } from '../../base/quantities.ts';

const TIME_UNITS = [
  ['d', 86_400],
  ['h', 3600],
  ['min', 60],
  ['s', 1],
] as const;
const integer = new Intl.NumberFormat('en-US', { maximumFractionDigits: 0 });
const threeDigits = new Intl.NumberFormat('en-US', { maximumSignificantDigits: 3 });
const clock = new Intl.DateTimeFormat(undefined, { timeStyle: 'medium', hourCycle: 'h23' });
const dates = new Intl.DateTimeFormat('en', { dateStyle: 'medium', timeStyle: 'long', hourCycle: 'h23' });

export function formatCount(count: number): string {
  return integer.format(count);
}

/** @example counted(1200, 'lock') === '1,200 locks' */
export function counted(count: number, noun: string): string {
  return `${formatCount(count)} ${noun}${count === 1 ? '' : 's'}`;
}

/** @example formatBytes(1536) === '1.5 KiB' */
export function formatBytes(bytes: number): string {
  return bytesText(bytes, (size) => (size < 100 ? threeDigits : integer).format(size));
}

/** Formats a duration with at most two units, such as `0.25 ms`, `4.2 s` or `3 min 4 s`. */
export function formatDuration(ms: number): string {
  if (ms < 999.5) return `${threeDigits.format(ms)} ms`;
  if (ms < 10_000) return `${threeDigits.format(Math.floor(Math.round(ms) / 100) / 10)} s`;
  const seconds = Math.floor(ms / 1000);
  const index = TIME_UNITS.findIndex(([, size]) => seconds >= size);
  const [unit, size] = TIME_UNITS[index] as (typeof TIME_UNITS)[number];
  const [nextUnit, nextSize] = TIME_UNITS[index + 1] ?? ['', 1];
  const rest = Math.floor((seconds % size) / nextSize);
  return `${Math.floor(seconds / size)} ${unit}${rest === 0 ? '' : ` ${rest} ${nextUnit}`}`;
}

/** Formats a Unix time in milliseconds as the local time of day, on a 24-hour clock. */
export function formatTime(unixMs: number): string {
  return clock.format(unixMs);
}

/** Formats a Unix time in milliseconds as the local date and time, with the time zone. */
export function formatDate(ms: number | null | undefined): string {
  return typeof ms === 'number' ? dates.format(ms) : '–';
}
