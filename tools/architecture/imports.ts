/**
 * Extracts the modules that a source file references through `import`, `export … from`, `import()` and `new URL('…',
 * import.meta.url)`, which is how workers are started. Regular expressions are sufficient, because comments and strings
 * are blanked first and the formatter ends every statement with a semicolon.
 */
import { posix } from 'node:path';

export interface Import {
  /** The path relative to src/ for a relative import, and otherwise the name of the module. */
  readonly target: string;
  readonly isRelative: boolean;
  /** True for `import type` and `export type`, which load nothing at run time. */
  readonly isTypeOnly: boolean;
  readonly position: number;
}

const patterns: readonly RegExp[] = [
  /\b(?:import|export)\s+(?<type>type\s+(?!from\b|,))?[\w$*{}\s,]*?\bfrom\s*(?<quote>['"])(?<name>\s*)\k<quote>/dg,
  /\bimport\s*(?<quote>['"])(?<name>\s*)\k<quote>/dg,
  /\bimport\s*\(\s*(?<quote>['"])(?<name>\s*)\k<quote>/dg,
  /\bnew\s+URL\(\s*(?<quote>['"])(?<name>\s*)\k<quote>\s*,\s*import\.meta\.url/dg,
];

/**
 * Returns the imports of a file. `path` is relative to src/, and `code` is `text` with its comments and strings
 * blanked.
 */
export function importsOf(path: string, text: string, code: string): Import[] {
  return patterns
    .flatMap((pattern) => [...code.matchAll(pattern)].map((match) => toImport(path, text, match)))
    .sort((a, b) => a.position - b.position);
}

function toImport(path: string, text: string, match: RegExpMatchArray): Import {
  const [start, end] = match.indices?.groups?.name ?? [0, 0];
  const name = text.slice(start, end);
  const isRelative = name.startsWith('.');
  return {
    target: isRelative ? posix.join(posix.dirname(path), name) : name,
    isRelative,
    isTypeOnly: match.groups?.type !== undefined,
    position: start,
  };
}
