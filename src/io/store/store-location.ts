/**
 * Validates a store's file path or PostgreSQL settings without opening the store, so that configuration errors are
 * reported at startup.
 */
import { accessSync, constants, statSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { type StoreLocation, storeName } from '../../durable/store-url.ts';
import { KeyvalError } from '../../errors.ts';
import { describeFileError } from '../fs/file-errors.ts';
import { resolveSettings } from './libpq/settings.ts';
import type { WarningHandler } from './messages.ts';
import { findPgVersionProblem, installedPgVersion } from './pg-version.ts';

/**
 * Validates a store location and returns it, with a SQLite path made absolute. Reports questionable settings to `warn`.
 * @throws KeyvalError KV_USAGE if the location cannot be used.
 */
export function validateLocation(
  requested: StoreLocation,
  access: 'read' | 'write',
  warn: WarningHandler,
): StoreLocation {
  const place = requested.kind === 'local' ? { ...requested, path: resolve(requested.path) } : requested;
  const problem = place.kind === 'local' ? findFileProblem(place.path, access) : findPostgresProblem(place.url, warn);
  if (problem !== null) throw new KeyvalError('KV_USAGE', `--store ${storeName(place)}: ${problem}`);
  return place;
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
