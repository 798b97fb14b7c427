/**
 * Architecture rules that keep the simulated code deterministic. They forbid identifiers that would make it depend on
 * the real clock, randomness, the event loop or the machine, and they forbid real timers outside io/. Comments and
 * strings are ignored.
 */
import { cores } from './layers.ts';
import { at, type SourceFile, type SourceTree, type Violation } from './source-tree.ts';

const timers = ['setTimeout', 'setInterval', 'setImmediate', 'clearTimeout', 'clearInterval', 'clearImmediate'];

/** Simulated code must get the time and random numbers through base/ports.ts instead of these globals. */
const clockWords = ['Date', 'performance', 'Math.random'];

/** The results of these functions differ between processors and between versions of V8. */
const inexactMath =
  'exp expm1 pow log log1p log2 log10 sin cos tan asin acos atan atan2 sinh cosh tanh asinh acosh atanh cbrt hypot'.split(
    ' ',
  );

const coreWords: readonly string[] = [
  ...clockWords,
  ...timers,
  ...inexactMath.map((name) => `Math.${name}`),
  'queueMicrotask',
  'Promise',
  'async',
  'await',
  'process',
  'globalThis',
  'console',
  'crypto',
  'fetch',
  'Intl',
  'Buffer',
  'WeakRef',
  'FinalizationRegistry',
];

/**
 * The only file of the deterministic core that may mention `Promise`. It declares interfaces and has no code that runs.
 */
const portsFile = 'base/ports.ts';

/** Reports asynchronous code, clocks, random numbers and process state in the folders that must be deterministic. */
export function coreWordRule(tree: SourceTree): Violation[] {
  const others = new Map([...tree].filter(([path]) => path !== portsFile));
  const ports = new Map([...tree].filter(([path]) => path === portsFile));
  const wordsForPorts = coreWords.filter((word) => word !== 'Promise');
  return [...banned(others, ['base', 'state', ...cores], coreWords), ...banned(ports, ['base'], wordsForPorts)];
}

/** Reports uses of the real clock or `Math.random` in node and client code, which must also run in the simulator. */
export function simulatedWordRule(tree: SourceTree): Violation[] {
  return banned(tree, ['protocol', 'node', 'client'], clockWords);
}

/** Reports real timers outside io/. */
export function timerRule(tree: SourceTree): Violation[] {
  const folders = new Set([...tree.keys()].map(folderOf));
  folders.delete('io');
  folders.delete('ui'); // The dashboard runs in the browser, never in the simulator.
  return banned(tree, [...folders], timers);
}

const STRING_SEARCH = 'includes|startsWith|endsWith|indexOf|lastIndexOf|match|matchAll|search|replace|replaceAll|split';
/** Matches the names of variables and fields that hold the text of an error, such as `message` or `reason`. */
const MESSAGE = String.raw`\b(?:\w*[mM]essage|obstacle|problem|reasons?)\b`;
const messageSearch = new RegExp(
  [
    String.raw`${MESSAGE}(?: \?\? [^()]*\))?\s*\??\.(?:${STRING_SEARCH})\(`,
    String.raw`\.(?:test|exec)\([\w.?]*${MESSAGE}\)`,
    String.raw`(?<!typeof [\w.?]*)\.message [!=]== (?!null|undefined)`,
  ].join('|'),
  'g',
);

/** These files may inspect error texts, because the errors come from other software and have no codes. */
const foreignMessageReaders: readonly string[] = [
  'cli/shared/command-line.ts', // Reads the errors of yargs, the argument parser.
  'cli/config/configuration.ts', // Reads the message templates in the errors of valibot, a schema validator.
  'cli/config/config-file.ts', // Reads the message templates in the errors of valibot, a schema validator.
  'client/recipes/schedule-times.ts', // Reads the errors of croner, the cron parser.
  'io/store/libpq/connect.ts', // Reads the errors of pg, the PostgreSQL driver.
  'io/tls/tls-client.ts', // Reads the errors of OpenSSL.
  'io/tls/tls-context.ts', // Reads the errors of OpenSSL.
];

/** Reports code outside protocol/ that searches, edits or compares the text of an error. */
export function messageRule(tree: SourceTree): Violation[] {
  return [...tree.values()]
    .filter(({ path }) => folderOf(path) !== 'protocol' && !foreignMessageReaders.includes(path))
    .flatMap((file) => find(file, messageSearch, 'only protocol/ may parse a message; use reasonOf instead of'));
}

function banned(tree: SourceTree, folders: readonly string[], words: readonly string[]): Violation[] {
  const pattern = new RegExp(`(?<![.\\w$#])(?:${words.map(spaced).join('|')})(?![\\w$])`, 'g');
  return [...tree.values()]
    .filter(({ path }) => folders.includes(folderOf(path)))
    .flatMap((file) => find(file, pattern, `${folderOf(file.path)}/ may not use`));
}

function find(file: SourceFile, pattern: RegExp, what: string): Violation[] {
  return [...file.code.matchAll(pattern)].map((match) => at(file, match.index, `${what} ${match[0]}`));
}

/** Returns a pattern that allows whitespace around the dot, so that `Math.random` also matches `Math . random`. */
function spaced(word: string): string {
  return word.replace('.', '\\s*\\.\\s*');
}

function folderOf(path: string): string {
  return path.includes('/') ? path.slice(0, path.indexOf('/')) : '';
}
