/** Checks the installed version of the optional `pg` package, which the application chooses. */
import { dirname, join } from 'node:path';
import { workerFileUrl } from '../threads/threads.ts';
import type { ConnectionSettings } from './libpq/settings.ts';

/** Returns the version of the `pg` that the store's thread would load, or null if there is none. */
export function installedPgVersion(): string | null {
  try {
    // This indirect form stops bundlers from trying to resolve the optional `pg` package.
    const load = process.getBuiltinModule('node:module').createRequire(workerFileUrl('../store/worker'));
    // Not every version exports its package.json.
    return load(join(dirname(load.resolve('pg')), '../package.json')).version;
  } catch {
    return null;
  }
}

/**
 * Returns why this version of `pg` cannot connect with the settings, or null if it can. An older version would silently
 * ignore an option that it does not know, such as the one for channel binding.
 */
export function findPgVersionProblem(version: string, settings: ConnectionSettings): string | null {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  const requirements: [isUsed: boolean, feature: string, minorMin: number][] = [
    [settings.tls.negotiation === 'direct', 'sslnegotiation=direct', 22],
    [settings.channelBinding === 'require', 'channel_binding=require', 14],
    [true, 'a PostgreSQL store', 7],
  ];
  for (const [isUsed, feature, minorMin] of requirements) {
    if (isUsed && (major < 8 || (major === 8 && minor < minorMin)))
      return `${feature} requires pg 8.${minorMin} or later, but ${version} is installed; upgrade it: npm install pg@latest (add -g if keyval is installed globally)`;
  }
  return null;
}
