/**
 * Decides whether the running Node.js can run keyval. The library and the commands share this check. The file is plain
 * JavaScript, because it must run without a build and on the versions that it rejects.
 */

/** The oldest supported major version, which matches the `engines` field. */
export const MAJOR_MIN = 26;

/** Returns true if the package runs on this version of Node.js, which is given as in `process.versions.node`. */
export function isSupported(version) {
  return Number.parseInt(version, 10) >= MAJOR_MIN;
}
