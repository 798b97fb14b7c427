/** The arguments and the environment of this process as the bytes that it was started with. Only Linux provides them. */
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
