/** Reads the raw bytes of this process's arguments and environment, which only Linux provides. */
import { readFileSync } from 'node:fs';

/** Returns the entries of /proc/self/cmdline or /proc/self/environ, or an empty list if the file cannot be read. */
export function processStrings(file: 'cmdline' | 'environ'): Buffer[] {
  try {
    const entries = readFileSync(`/proc/self/${file}`, 'latin1').split('\0').slice(0, -1);
    return entries.map((entry) => Buffer.from(entry, 'latin1'));
  } catch {
    return [];
  }
}
