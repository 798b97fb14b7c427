/**
 * Validates a store's file path or PostgreSQL settings without opening the store, so that configuration errors are
 * reported at startup.
 */

import { accessSync, constants, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { type StoreLocation, storeName } from '../../durable/store-url.ts';
import { usage } from '../../errors.ts';
import { describeFileError } from '../fs/file-errors.ts';
import { workerFileUrl } from '../threads/threads.ts';
import { type ConnectionSettings, resolveSettings } from './libpq/settings.ts';
import type { WarningHandler } from './messages.ts';

/**
 * Validates a store location and returns it, with a SQLite path made absolute. Reports questionable settings to `warn`.
 * @throws KeyvalError KV_USAGE if the location cannot be used.
 */
export function validateLocation(
  requested: StoreLocation,
  access: 'read' | 'write',
  warn: WarningHandler,
): StoreLocation {
  const location = requested.kind === 'local' ? { ...requested, path: resolve(requested.path) } : requested;
  const problem =
    location.kind === 'local' ? findFileProblem(location.path, access) : findPostgresProblem(location.url, warn);
  if (problem !== null) throw usage(`--store ${storeName(location)}: ${problem}`);
  return location;
}

function findFileProblem(path: string, access: 'read' | 'write'): string | null {
  const folder = dirname(path);
  try {
    const parent = statSync(folder, { throwIfNoEntry: false });
    if (parent === undefined) return `the folder ${folder} does not exist; create it, or use a different path`;
    if (!parent.isDirectory()) return `${folder} is not a folder`;
    const found = statSync(path, { throwIfNoEntry: false });
    if (found?.isFile() === false) return `${path} is ${found.isDirectory() ? 'a folder, ' : ''}not a file`;
    if (access === 'read') accessSync(path, constants.R_OK);
    else for (const one of found ? [folder, path] : [folder]) accessSync(one, constants.W_OK);
    return null;
  } catch (cause) {
    return describeFileError(path, cause);
  }
}

function findPostgresProblem(url: string, warn: WarningHandler): string | null {
  const version = installedPgVersion();
  if (version === null)
    return 'a PostgreSQL store requires the pg package; install it next to keyval: npm install pg (add -g if keyval is installed globally)';
  try {
    const settings = resolveSettings(url, process.env);
    for (const message of settings.warnings) warn(message, 'store settings need attention');
    return findPgVersionProblem(version, settings);
  } catch (cause) {
    return (cause as Error).message;
  }
}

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
