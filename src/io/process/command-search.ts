/** Checks whether a command can be started, by searching PATH as a shell does. */
import { accessSync, constants, existsSync, statSync } from 'node:fs';
import { delimiter, join } from 'node:path';

/** Returns the system error code with which starting `file` would fail, or null if no failure is expected. */
export function commandErrorCode(file: string): 'ENOENT' | 'EACCES' | null {
  const directories = file.includes('/') ? null : process.env.PATH?.split(delimiter);
  if (directories === undefined) return null; // Without PATH the shell uses a default of its own.
  const candidates = (directories?.map((directory) => join(directory, file)) ?? [file]).filter(existsSync);
  if (candidates.some(isExecutableFile)) return null;
  return candidates.length > 0 ? 'EACCES' : 'ENOENT';
}

function isExecutableFile(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return statSync(path).isFile();
  } catch {
    return false;
  }
}
