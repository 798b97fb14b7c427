/** Lists files for the build, which cannot use `globSync` because it also runs on Node.js 20 (see strip-types.mjs). */
import { readdirSync } from 'node:fs';
import { sep } from 'node:path';

/** Returns the sorted paths below `directory` that match `pattern`. They are relative and have forward slashes. */
export function listFiles(directory: string, pattern: RegExp): string[] {
  const paths = readdirSync(directory, { recursive: true, encoding: 'utf8' }).map((path) => path.replaceAll(sep, '/'));
  return paths.filter((path) => pattern.test(path)).sort();
}
