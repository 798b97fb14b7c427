/**
 * Architecture rules on imports: they must follow the layer table, use only declared dependencies and form no cycles.
 * The client's entry point must not load server code.
 */
import { isBuiltin } from 'node:module';
import type { Import } from './imports.ts';
import { clientEdges, covers, ioModules, type Layer, layerOf } from './layers.ts';
import { at, type Rule, type SourceFile, type SourceTree, type Violation } from './source-tree.ts';

/** Reports the imports that layers.ts does not allow. That file lists what each part of src/ may import. */
export function layerRule(tree: SourceTree): Violation[] {
  return [...tree.values()].flatMap((file) => {
    const layer = layerOf(file.path);
    if (layer === undefined) return [at(file, 0, 'is in no layer of tools/architecture/layers.ts')];
    return file.imports.flatMap((found) => {
      const problem = found.isRelative ? checkRelativeImport(tree, layer, found) : checkModuleImport(layer, found);
      return problem === null ? [] : [at(file, found.position, problem)];
    });
  });
}

function checkRelativeImport(tree: SourceTree, layer: Layer, { target, isTypeOnly }: Import): string | null {
  if (layer.may.some((entry) => covers(entry, target))) {
    return tree.has(target) || target.startsWith('../') ? null : `names ${target}, which does not exist`;
  }
  const mayTypes = layer.mayTypes?.some((entry) => covers(entry, target)) ?? false;
  if (mayTypes) return isTypeOnly ? null : `may import ${target} with \`import type\` only`;
  // Any layer that may use Node.js modules may also import package.json, which has keyval's version number.
  if (target === '../package.json' && (layer.builtins ?? 'none') !== 'none') return null;
  return `${layer.files} may not import ${target}`;
}

function checkModuleImport(layer: Layer, { target, isTypeOnly }: Import): string | null {
  if (layer.may.includes(target) || (isTypeOnly && layer.mayTypes?.includes(target))) return null;
  if (!isBuiltin(target)) return layer.packages ? null : `${layer.files} may not use packages: ${target}`;
  if (!target.startsWith('node:')) return `write node:${target}`;
  const isIo = ioModules.includes(target.slice('node:'.length));
  if (layer.builtins === 'all' || (layer.builtins === 'pure' && !isIo)) return null;
  return `${layer.files} may not import ${target}`;
}

/** The development packages that the build embeds, and the source files that may import them. */
const embeddedBy: Readonly<Record<string, string>> = {
  diff: 'ui/',
  preact: 'ui/',
  uplot: 'ui/',
  'jsonc-parser': 'json/jsonc.ts',
};

function isEmbedded(path: string, name: string): boolean {
  const importer = embeddedBy[name];
  return importer !== undefined && path.startsWith(importer);
}

/** Reports imports of packages outside `dependencies`, because a user's installation has no development packages. */
export function packageRule(dependencies: readonly string[]): (tree: SourceTree) => Violation[] {
  return (tree) =>
    [...tree.values()].flatMap((file) =>
      file.imports
        .filter(({ target, isRelative }) => !isRelative && !isBuiltin(target))
        .filter(({ target, isTypeOnly }) => !isTypeOnly && !dependencies.includes(packageName(target)))
        .filter(({ target }) => !isEmbedded(file.path, packageName(target)))
        .map(({ target, position }) => at(file, position, `${target} is not in the dependencies of package.json`)),
    );
}

function packageName(target: string): string {
  return target.split('/', target.startsWith('@') ? 2 : 1).join('/');
}

const clientEntries = ['client.ts', 'client/index.ts'];
const clientMayLoad = [
  'client/',
  'gossip/vine/',
  'gossip/core/limits.ts',
  'base/',
  'protocol/',
  'errors.ts',
  'waiting.ts',
  ...clientEdges,
  // The build inlines the one function that the client uses.
  '@exodus/bytes/encoding-lite.js',
];

/** Reports any server code or package that the client's entry point loads, directly or indirectly. */
export function clientEntryRule(tree: SourceTree): Violation[] {
  return reachable(tree, clientEntries).flatMap((file) =>
    file.imports
      .filter(({ isTypeOnly, isRelative, target }) => !isTypeOnly && (isRelative || !isBuiltin(target)))
      .filter(({ target }) => !clientMayLoad.some((entry) => covers(entry, target)))
      .map(({ target, position }) => at(file, position, `the client's entry point would load ${target}`)),
  );
}

/** Returns the files that `entries` load, directly or indirectly, including the entries themselves. */
function reachable(tree: SourceTree, entries: readonly string[]): SourceFile[] {
  const seen = new Set(entries);
  for (const path of seen) for (const target of loadedBy(tree.get(path))) seen.add(target);
  return [...seen].flatMap((path) => tree.get(path) ?? []);
}

/** Reports import cycles, in which a file would see a partly loaded module. Type-only imports may form cycles. */
export function cycleRule(tree: SourceTree): Violation[] {
  const done = new Set<string>();
  const found: Violation[] = [];
  const visit = (path: string, trail: readonly string[]): void => {
    const start = trail.indexOf(path);
    const file = tree.get(path);
    if (start >= 0 && file) found.push(at(file, 0, `import cycle: ${[...trail.slice(start), path].join(' → ')}`));
    if (start >= 0 || done.has(path)) return;
    for (const target of loadedBy(file)) visit(target, [...trail, path]);
    done.add(path);
  };
  for (const path of tree.keys()) visit(path, []);
  return found;
}

/**
 * The folders of src/ whose subfolders must not import each other in a cycle. The files directly in such a folder count
 * as one more subfolder.
 */
const layeredFolders = ['client', 'node'];

/** Reports import cycles between sibling subfolders. Without cycles, the folders can be read in dependency order. */
export function subfolderCycleRule(tree: SourceTree): Violation[] {
  const dependencies = new Map<string, Set<string>>();
  const edges = [...tree.values()].flatMap((file) =>
    loadedBy(file)
      .map((target) => ({ file, from: subfolderOf(file.path), to: subfolderOf(target) }))
      .filter(({ from, to }) => from !== null && to !== null && from !== to && parentOf(from) === parentOf(to)),
  ) as { file: SourceFile; from: string; to: string }[];
  for (const { from, to } of edges) dependencies.set(from, (dependencies.get(from) ?? new Set()).add(to));
  return edges
    .filter(({ from, to }) => reachableFrom(dependencies, to).has(from))
    .map(({ file, from, to }) => at(file, 0, `the folders ${from}/ and ${to}/ import each other`));
}

/** Reports each group of more than `filesMax` files in `folder` that all import each other, also through types. */
export function typeCycleRule(folder: string, filesMax: number): Rule {
  return (tree) => {
    const imports = new Map([...tree].map(([path, file]) => [path, new Set(file.imports.map(({ target }) => target))]));
    const files = [...tree.values()].filter(({ path }) => path.startsWith(folder));
    const reachable = new Map(files.map(({ path }) => [path, reachableFrom(imports, path)]));
    const reaches = (from: SourceFile, to: SourceFile): boolean => reachable.get(from.path)?.has(to.path) === true;
    return files.flatMap((file) => {
      const cycle = files.filter((other) => reaches(file, other) && reaches(other, file)).map(({ path }) => path);
      const isReported = cycle.length > filesMax && cycle[0] === file.path;
      return isReported ? [at(file, 0, `${cycle.length} files import each other: ${cycle.join(', ')}`)] : [];
    });
  };
}

function parentOf(subfolder: string): string {
  return subfolder.split('/')[0] as string;
}

/** Returns the subfolder of `path`, such as `node/locks` or `node/.`, or null if its folder is not checked. */
function subfolderOf(path: string): string | null {
  const [parent = '', subfolder = '', ...rest] = path.split('/');
  if (!layeredFolders.includes(parent)) return null;
  return rest.length === 0 ? `${parent}/.` : `${parent}/${subfolder}`;
}

function reachableFrom(dependencies: ReadonlyMap<string, ReadonlySet<string>>, start: string): Set<string> {
  const found = new Set([start]);
  for (const one of found) for (const below of dependencies.get(one) ?? []) found.add(below);
  return found;
}

function loadedBy(file: SourceFile | undefined): string[] {
  const loaded = file?.imports.filter(({ isRelative, isTypeOnly }) => isRelative && !isTypeOnly) ?? [];
  return loaded.map(({ target }) => target);
}
