/**
 * Architecture rules on file structure: every file has a header comment, no array is spread into calls such as
 * `push`, and the repository root contains only the expected entries.
 */
import { at, type SourceTree, type Violation } from './source-tree.ts';

/** Every file says in a comment at its top what it is. */
export function openingCommentRule(tree: SourceTree): Violation[] {
  return [...tree.values()]
    .filter(({ text }) => !/^(?:#!.*\n)?\/[/*]/.test(text))
    .map((file) => at(file, 0, 'does not open with a comment that says what it is'));
}

/** Matches a spread among the arguments of these calls, up to the first argument that has brackets. */
const spreadCall = /(?:Math\.(?:min|max)|\.(?:push|unshift))\([^()[\]{}]*\.\.\./g;

/** A spread passes each element on the stack, which overflows for a large array. */
export function spreadRule(tree: SourceTree): Violation[] {
  return [...tree.values()].flatMap((file) =>
    [...file.text.matchAll(spreadCall)].map(({ index }) =>
      at(file, index, 'spreads an array into arguments; use base/arrays.ts'),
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

/** Made by running things, and ignored by git. */
const made = new Set(['node_modules', 'keyval-data']);

/** `names`: what stands in the top-level directory; dot-files are settings and allowed. */
export function topLevelRule(names: readonly string[]): Violation[] {
  return names
    .filter((name) => !name.startsWith('.') && !topLevel.has(name) && !made.has(name))
    .map((name) => ({ where: name, what: 'does not belong in the top-level directory' }));
}
