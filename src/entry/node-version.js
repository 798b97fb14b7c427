/**
 * Decides whether the running Node.js can run the built package. The library and the commands share this check. The
 * file is plain JavaScript, because it must run without a build and on the versions that it rejects.
 */

/** These match the `engines` field. Node.js 23 lacks parts of `node:sqlite` that 22.20 and 24 have. */
export const SUPPORTED_VERSIONS = '22 (22.20 or later), or 24 or newer';

/** Returns true if the package runs on this version of Node.js, which is given as in `process.versions.node`. */
export function isSupported(version) {
  const [major, minor] = version.split('.').map(Number);
  return major >= 24 || (major === 22 && minor >= 20);
}
