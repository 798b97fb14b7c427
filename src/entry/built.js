/**
 * Detects an installation from git that was made with install scripts disabled and therefore has no build output.
 * Without this check, Node.js would only report a missing internal file. This file is plain JavaScript because it must
 * run without a build.
 */
import { existsSync } from 'node:fs';

/** Returns a message that explains how to get the missing build, or null if the build exists. */
export function missingBuild() {
  if (existsSync(new URL('../../.dist', import.meta.url))) return null;
  return (
    'keyval is not built: it was installed from its sources without running scripts. ' +
    'Install it again with --ignore-scripts=false, or from a tarball made by `npm pack`; in a checkout run `npm run build`.'
  );
}

/** Throws an Error with installation instructions if the build output is missing. */
export function mustBeBuilt() {
  const message = missingBuild();
  if (message === null) return;
  const error = new Error(message);
  error.stack = `Error: ${message}`; // A stack trace would not help the user.
  throw error;
}
