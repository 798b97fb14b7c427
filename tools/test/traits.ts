/**
 * Finds the test files that may depend on real time or on Linux, and those that need a thread of their own. It reads a
 * file and its helpers, and assumes that a file has a trait when in doubt.
 */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, relative, resolve } from 'node:path';

const IMPORT = /^(?:import|export) (?!type )(?:[^;']* from )?'([^']+)'/gm;
const PURE_PACKAGE =
  /^(ava|fast-check|valibot|zod|yargs.*|node:(assert.*|buffer|crypto|events|fs.*|os|path|timers\/promises|url|util|v8|vm|zlib))$/;
/** Matches the source files that use real time or I/O. The others receive their clock and network from the caller. */
const REAL_SOURCE =
  /^src\/(io\/(?!process\/random|net\/gossip-cipher)|cli\/(?!shared\/(command-line|values))|(server|adapters)\/|(index|client|vine)\.ts)/;
const REAL_CALL =
  /(?<!\.)\b(setTimeout|setInterval)\b|\b(t|AbortSignal)\.timeout\(|\bimport\(|\b(Date|performance)\.now\(|\bhrtime\b/;
const LINUX_FEATURE =
  /['`/]127\.0\.(?!0\.1\b)|\bloopbackAddresses\(|\/proc\/|\/dev\/(full|shm)|\b(setsid|prlimit|taskset)\b/;
/** Matches the modules that name features of Linux, but also work without them. */
const PORTABLE = /^(src\/|tools\/(cluster\/|test\/|certificates))/;
const THREAD_STATE = new RegExp(
  [
    // A batch supports no hook except `after.always`.
    /\b(test|ava)\.(before|after(?!\.always)|meta)/,
    // A session from a top-level `await` could expire before its tests run.
    /^(?![\s/]).*\bawait /,
    // These observe the process or the thread.
    /\bprocess\.(on|once|emitWarning|memoryUsage|getActiveResourcesInfo)\b|\(process, /,
    /'node:(v8|vm|inspector|diagnostics_channel)/,
    // These change global state.
    /\b(globalThis|syncBuiltinESMExports)\b|(\.prototype|process\.env|\b(Date|Error|Math|console))\.\w+ = /,
  ]
    .map(({ source }) => source)
    .join('|'),
  'm',
);

/** Tells whether a file, given relative to the checkout, has a trait. */
export type Detector = (file: string) => boolean;

/** Detects the files that may use real timers, sockets or processes. */
export function realTimeDetector(root: string): Detector {
  const ofSource = (file: string): boolean | null => (file.startsWith('src/') ? REAL_SOURCE.test(file) : null);
  return detector(root, REAL_CALL, ofSource, (name) => !PURE_PACKAGE.test(name));
}

/** Detects the files that cannot share a thread with others (batch.ts). */
export function ownThreadDetector(root: string): Detector {
  const ofProgram = (file: string): boolean | null => (/^(src|tools)\//.test(file) ? false : null);
  return detector(root, THREAD_STATE, ofProgram, () => false);
}

/** Detects the files that may use /proc, Linux's own programs, or other loopback addresses than 127.0.0.1. */
export function linuxDetector(root: string): Detector {
  const usesRealTime = realTimeDetector(root);
  const ofPortable = (file: string): boolean | null => (PORTABLE.test(file) || !usesRealTime(file) ? false : null);
  return detector(root, LINUX_FEATURE, ofPortable, () => false);
}

/** Looks for `pattern` in a file and its imports, except in those for which `ofPath` already has a result. */
function detector(
  root: string,
  pattern: RegExp,
  ofPath: (file: string) => boolean | null,
  ofPackage: Detector,
): Detector {
  const known = new Map<string, boolean>();
  const inspect = (path: string): boolean => {
    if (!existsSync(path)) return true;
    const source = readFileSync(path, 'utf8');
    const ofImport = ([, name = '']: RegExpExecArray): boolean =>
      name.startsWith('.') ? hasTrait(relative(root, resolve(dirname(path), name))) : ofPackage(name);
    return pattern.test(source) || source.matchAll(IMPORT).some(ofImport);
  };
  const hasTrait = (file: string): boolean => {
    // The provisional entry ends import cycles.
    if (!known.has(file)) known.set(file, true).set(file, ofPath(file) ?? inspect(resolve(root, file)));
    return known.get(file) === true;
  };
  return hasTrait;
}
