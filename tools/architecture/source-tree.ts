/**
 * Loads the source files that the architecture rules check. For each file it provides the text, the code without
 * comments and strings, and the imports.
 */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { blank } from './blank.ts';
import { type Import, importsOf } from './imports.ts';

export interface SourceFile {
  /** The path relative to src/, such as `lock/lock-table.ts`. */
  readonly path: string;
  readonly text: string;
  /** The text with its comments and strings blanked. Offsets are the same as in `text`. */
  readonly code: string;
  readonly imports: readonly Import[];
}

export type SourceTree = ReadonlyMap<string, SourceFile>;

/** A violation of a rule. `where` has the form `path:line`. */
export interface Violation {
  readonly where: string;
  readonly what: string;
}

export type Rule = (tree: SourceTree) => Violation[];

/** Builds a source tree from file contents, which are keyed by their path relative to src/. */
export function treeOf(files: Readonly<Record<string, string>>): SourceTree {
  const entries = Object.entries(files).map(([path, text]): [string, SourceFile] => {
    const code = blank(text);
    return [path, { path, text, code, imports: importsOf(path, text, code) }];
  });
  return new Map(entries);
}

/** Reads all source files of the checkout at `root`. */
export function readTree(root: string): SourceTree {
  const src = join(root, 'src');
  const paths = globSync('**/*.{ts,tsx}', { cwd: src }).sort();
  return treeOf(Object.fromEntries(paths.map((path) => [path, readFileSync(join(src, path), 'utf8')])));
}

/** Creates a violation at an offset in a file. */
export function at(file: SourceFile, position: number, what: string): Violation {
  const line = file.text.slice(0, position).split('\n').length;
  return { where: `src/${file.path}:${line}`, what };
}
