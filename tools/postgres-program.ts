/** Finds PostgreSQL's server programs, which Debian installs outside the PATH. */
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';

const DEBIAN_FOLDER = '/usr/lib/postgresql';

/** Returns the program's path in Debian's newest installation, or else its bare name for a lookup on the PATH. */
export function postgresProgram(name: string): string {
  const versions = existsSync(DEBIAN_FOLDER) ? readdirSync(DEBIAN_FOLDER) : [];
  const paths = versions
    .sort((one, other) => Number(other) - Number(one))
    .map((one) => join(DEBIAN_FOLDER, one, 'bin', name));
  return paths.find((path) => existsSync(path)) ?? name;
}
