/**
 * Tells the test files that only compute or simulate from those that may depend on real time. It reads a file and its
 * helpers in test/ and tools/, and assumes real time when in doubt.
 */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, relative, resolve } from 'node:path';

const IMPORT = /^(?:import|export) (?!type )(?:[^;']* from )?'([^']+)'/gm;
const PURE_PACKAGE =
  /^(ava|fast-check|valibot|zod|yargs.*|node:(assert.*|buffer|crypto|events|fs.*|os|path|timers\/promises|url|util|v8|vm|zlib))$/;
/** The rest of src/ receives its clock and its network from the caller. */
const REAL_SOURCE =
  /^src\/(io\/(?!process\/random|net\/gossip-cipher)|cli\/(?!shared\/(command-line|values))|(server|adapters)\/|(index|client|vine)\.ts)/;
const REAL_CALL =
  /(?<!\.)\b(setTimeout|setInterval)\b|\b(t|AbortSignal)\.timeout\(|\bimport\(|\b(Date|performance)\.now\(|\bhrtime\b/;

/** Returns a function that tells whether a file, given relative to `root`, may use real timers, sockets or processes. */
export function realTimeDetector(root: string): (file: string) => boolean {
  const known = new Map<string, boolean>();
  const inspect = (file: string): boolean => {
    if (file.startsWith('src/')) return REAL_SOURCE.test(file);
    const path = resolve(root, file);
    if (!existsSync(path)) return true;
    const source = readFileSync(path, 'utf8');
    const isReal = ([, name = '']: RegExpExecArray): boolean =>
      name.startsWith('.') ? usesRealTime(relative(root, resolve(dirname(path), name))) : !PURE_PACKAGE.test(name);
    return REAL_CALL.test(source) || source.matchAll(IMPORT).some(isReal);
  };
  const usesRealTime = (file: string): boolean => {
    // The provisional entry ends import cycles.
    if (!known.has(file)) known.set(file, true).set(file, inspect(file));
    return known.get(file) === true;
  };
  return usesRealTime;
}
