/**
 * Redirects the imports of a release's files to the package, and finds the tests that need nothing else of the client.
 */
import { posix } from 'node:path';
import { blank } from '../architecture/blank.ts';
import { importsOf } from '../architecture/imports.ts';

/** The text of each file, by its path in the checkout. */
export type Sources = ReadonlyMap<string, string>;

const NAMED_IMPORT = /^import (type )?\{([^}]*)\} from '(\.[^']*)';/gm;
const NAMED_EXPORT = /^export (?:type )?\{([^}]*)\} from '(\.[^']*)';/gm;
/** A test that loads one of these modules would test the release instead of the current build. */
const SUBJECT = /^src\/(client|adapters|testing\/unit)\//;
/** These private modules name stored keys. The names are frozen, so a test may take them from its release. */
const KEY_NAMES = /^src\/client\/(recipes|web-locks)\/names\.ts$/;

const resolveFrom = (file: string, specifier: string): string => posix.join(posix.dirname(file), specifier);
const itemsOf = (list: string): string[] => list.match(/[^,\s][^,\n]*/g)?.map((item) => item.trim()) ?? [];
const nameOf = (item: string): string => item.replace(/^type | as .*/g, '');

/**
 * Returns the sources with each import of a public name redirected to its entry point. The release decides what is
 * public, so an export that was removed since fails its tests. In src/, only types are redirected. Line numbers stay.
 */
export function redirectImports(sources: Sources, entries: readonly string[]): Map<string, string> {
  const entryOf = new Map<string, string>([['src/server/start-node.ts startNode', 'src/index.ts']]);
  for (const entry of entries)
    for (const [, list = '', from = ''] of sources.get(entry)?.matchAll(NAMED_EXPORT) ?? [])
      for (const item of itemsOf(list)) entryOf.set(`${resolveFrom(entry, from)} ${nameOf(item)}`, entry);

  const redirect = (file: string, text: string): string =>
    text.replaceAll(NAMED_IMPORT, (statement, typeOnly: string | undefined, list: string, from: string) => {
      const module = resolveFrom(file, from);
      const imports = itemsOf(list).map((item) => {
        const isType = typeOnly !== undefined || item.startsWith('type ');
        const entry = isType || !file.startsWith('src/') ? entryOf.get(`${module} ${nameOf(item)}`) : undefined;
        const path = entry === undefined ? from : `./${posix.relative(posix.dirname(file), entry)}`;
        return `import ${isType ? 'type ' : ''}{ ${item.replace(/^type /, '')} } from '${path}';`;
      });
      return imports.join(' ') + statement.replaceAll(/[^\n]/g, '');
    });
  return new Map(Array.from(sources, ([file, text]) => [file, redirect(file, text)]));
}

/** Returns the reason for each of the tests that cannot run against the package. Other private modules are fixtures. */
export function findPrivateTests(
  sources: Sources,
  entries: readonly string[],
  tests: readonly string[],
): Map<string, string> {
  const known = new Map<string, string[]>(entries.map((entry) => [entry, []]));
  const loadedBy = (file: string): string[] => {
    const text = sources.get(file) ?? '';
    const targets =
      known.get(file) ??
      importsOf(file, text, blank(text)).flatMap(({ target, isTypeOnly }) => (isTypeOnly ? [] : [target]));
    known.set(file, targets);
    return targets;
  };
  const reasonOf = (test: string): string | null => {
    const loaded = new Set([test]);
    for (const file of loaded) {
      if (KEY_NAMES.test(file)) continue;
      if (SUBJECT.test(file) && !entries.includes(file)) return `needs private parts of ${file}`;
      for (const target of loadedBy(file)) loaded.add(target);
    }
    return entries.some((entry) => loaded.has(entry)) ? null : 'does not load the package';
  };
  return new Map(
    tests.flatMap((test) => {
      const reason = reasonOf(test);
      return reason === null ? [] : [[test, reason]];
    }),
  );
}
