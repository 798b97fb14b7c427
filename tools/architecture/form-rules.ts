/**
 * Architecture rules on file structure: every file has a header comment, no array is spread into calls such as
 * `push`, no function literal is assigned to a property, only cluster/ knows old protocol versions, and the repository
 * root contains only the expected entries.
 */
import { PROTOCOL_VERSION_OLDEST } from '../../src/protocol/limits.ts';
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

/** The folders whose objects often live for only one call. */
const perCallFolder = /^(?:adapters|client|gateway|http|redis)\//;
/** Matches an assignment such as `parts.send = (frame) => …`. */
const functionAssignment = /\.#?\w+ =\s+(?:async )?(?:function\b|\([^()]*\)(?:: [^=;]+)? =>)/g;

/**
 * Reports function literals that are assigned to a property. V8 allocates those in the old generation, so all that they
 * refer to survives until a full collection.
 */
export function functionAssignmentRule(tree: SourceTree): Violation[] {
  return [...tree.values()]
    .filter(({ path }) => perCallFolder.test(path))
    .flatMap((file) =>
      [...file.text.matchAll(functionAssignment)].map(({ index }) =>
        at(file, index, 'assigns a function literal to a property; declare it as a constant first'),
      ),
    );
}

const OLD_VERSION = String.raw`[1-${PROTOCOL_VERSION_OLDEST - 1}]\b(?!\.\d)`;
const VERSION_NAME = String.raw`\b(?!mapVersion)\w*(?:[vV]ersion|VERSION)\b`;
const OPERATOR = String.raw`\s*(?:[<>]=?|[!=]==)\s*`;
const oldVersionUse = new RegExp(
  [
    String.raw`${VERSION_NAME}(?: \?\? \d+\))?${OPERATOR}${OLD_VERSION}`,
    String.raw`\b${OLD_VERSION}${OPERATOR}[\w.?#]*${VERSION_NAME}`,
    // A constant, field or default could be compared elsewhere.
    String.raw`${VERSION_NAME}(?::|(?:: number)? =| \?\?) ${OLD_VERSION}`,
    'cluster/versions\\.ts',
  ].join('|'),
  'g',
);

/** The files whose small version numbers belong to a stored format or another protocol. */
const otherVersions: readonly string[] = [
  'client/namespaces/schema.ts', // Standard Schema
  'gossip/core/wire/handshake.ts', // The gossip protocol
  'redis/lua/redis-library.ts', // RESP
  'state/snapshot/layout.ts', // The format of partition snapshots
];

/** Reports code outside cluster/ that imports, defines or compares with a protocol version that is no longer supported. */
export function oldVersionRule(tree: SourceTree): Violation[] {
  return [...tree.values()]
    .filter(({ path }) => !path.startsWith('cluster/') && !otherVersions.includes(path))
    .flatMap((file) =>
      [...file.text.matchAll(oldVersionUse)].map((match) =>
        at(file, match.index, `uses an old protocol version in '${match[0]}'; only cluster/ may know one`),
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
