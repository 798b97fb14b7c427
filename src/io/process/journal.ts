/** Marks warnings and errors for systemd's journal, which removes the marker and stores it as the line's priority. */
import { fstatSync } from 'node:fs';

const PREFIXES: Readonly<Record<string, string>> = { fatal: '<2>', error: '<3>', warn: '<4>' };

/** Returns the prefix for each log level that needs one on `fd`. There are none unless `fd` itself is the journal. */
export function journalPrefixes(fd: number): Readonly<Record<string, string>> {
  const { dev, ino } = fstatSync(fd, { bigint: true });
  return process.env.JOURNAL_STREAM === `${dev}:${ino}` ? PREFIXES : {};
}
