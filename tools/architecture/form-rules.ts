/**
 * Architecture rules on file structure: every file has a header comment, no array is spread into calls such as
 * `push`, protocol versions are named by feature, and the repository root contains only the expected entries.
 */
import { at, type SourceTree, type Violation } from './source-tree.ts';

/** Reports the files that do not start with a header comment. */
export function headerCommentRule(tree: SourceTree): Violation[] {
  return [...tree.values()]
    .filter(({ text }) => !/^(?:#!.*\n)?\/[/*]/.test(text))
    .map((file) => at(file, 0, 'does not start with a header comment'));
}

/** Matches a call such as `push(...items)` or `Math.max(...items)`, unless an earlier argument contains brackets. */
const spreadCall = /(?:Math\.(?:min|max)|\.(?:push|unshift))\([^()[\]{}]*\.\.\./g;

/** Reports calls such as `push(...items)`, which put every element on the stack and so overflow for a large array. */
export function spreadRule(tree: SourceTree): Violation[] {
  return [...tree.values()].flatMap((file) =>
    [...file.text.matchAll(spreadCall)].map(({ index }) =>
      at(file, index, 'spreads an array into arguments; use base/arrays.ts'),
    ),
  );
}

/** Reports constants such as `VERSION_5`, which do not say which feature the code depends on. */
export function versionNameRule(tree: SourceTree): Violation[] {
  return [...tree.values()]
    .filter(({ path }) => path !== 'base/versions.ts')
    .flatMap((file) =>
      [...file.text.matchAll(/\bVERSION_\d+\b/g)].map((match) =>
        at(file, match.index, `uses ${match[0]}; name the feature in base/versions.ts`),
      ),
    );
}

const topLevel = new Set([
  'package.json',
  'package-lock.json',
  'tsconfig.json',
  'src',
  'test',
  'tools',
  'native-free-bench',
  'README.md',
  'docs',
  'examples',
  'CHANGELOG.md',
  'CONTRIBUTING.md',
  'LICENSE',
]);

/** Directories that npm and keyval generate, and that git ignores. */
const generated = new Set(['node_modules', 'keyval-data']);

/** Reports unexpected entries among `names`, the contents of the repository root. Dotfiles are allowed. */
export function topLevelRule(names: readonly string[]): Violation[] {
  return names
    .filter((name) => !name.startsWith('.') && !topLevel.has(name) && !generated.has(name))
    .map((name) => ({ where: name, what: 'does not belong in the top-level directory' }));
}
