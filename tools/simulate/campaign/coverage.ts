/** Finds the lines of the cores, `state/` and `node/` that the seeds have not executed, with V8's block coverage. */
import { globSync, readFileSync } from 'node:fs';
import { Session } from 'node:inspector/promises';
import { stripTypeScriptTypes } from 'node:module';
import { fileURLToPath } from 'node:url';

export const ROOT: URL = new URL('../../../', import.meta.url);
const WATCHED = 'src/{keyspace,lock,replication,raft,cluster,state,node}/**/*.ts';
/** Matches a line up to its first word, unless the line is a comment. */
const CODE_LINE = /^[^\w/*]*(?=\w)/;

/** Line numbers by the path of their file. */
export type Lines = Record<string, number[]>;

/** Returns the offset of the first word in each line of a file that has code, by line number. */
function codeOffsetsOf(path: string): Map<number, number> {
  const offsets = new Map<number, number>();
  // Node.js replaces types with spaces, so the offsets are those of the file.
  const lines = stripTypeScriptTypes(readFileSync(new URL(path, ROOT), 'utf8')).split('\n');
  let offset = 0;
  for (const [index, line] of lines.entries()) {
    const indent = CODE_LINE.exec(line)?.[0];
    if (indent !== undefined) offsets.set(index + 1, offset + indent.length);
    offset += line.length + 1;
  }
  return offsets;
}

function watchedFiles(): string[] {
  return globSync(WATCHED, { cwd: fileURLToPath(ROOT) }).sort();
}

/** Returns all lines of the watched files that have code. */
export function codeLines(): Lines {
  return Object.fromEntries(watchedFiles().map((path) => [path, [...codeOffsetsOf(path).keys()]]));
}

/**
 * Starts recording, which must precede the first import of the watched files. The returned function lists the lines
 * that ran for the first time since its previous call.
 */
export async function recordCoverage(): Promise<() => Promise<Lines>> {
  const session = new Session();
  session.connect();
  await session.post('Profiler.enable');
  await session.post('Profiler.startPreciseCoverage', { callCount: true, detailed: true });
  const unreached = new Map(watchedFiles().map((path) => [path, codeOffsetsOf(path)]));
  return async () => {
    const reached: Lines = {};
    for (const { url, functions } of (await session.post('Profiler.takePreciseCoverage')).result) {
      const path = url.slice(ROOT.href.length);
      const offsets = unreached.get(path);
      if (offsets === undefined) continue;
      // V8 lists a range before those that it contains, so the last one that matches is the innermost.
      const ranges = functions.flatMap((one) => one.ranges);
      for (const [line, at] of offsets) {
        if (!ranges.findLast(({ startOffset, endOffset }) => startOffset <= at && at < endOffset)?.count) continue;
        offsets.delete(line);
        reached[path] ??= [];
        reached[path].push(line);
      }
    }
    return reached;
  };
}
