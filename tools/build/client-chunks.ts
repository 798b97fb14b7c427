/**
 * Assigns the client's modules to chunks. By default, Rolldown makes a chunk for each combination of entry points that
 * share a module, which cuts the client into about 50 files, and each file adds to the start of every application.
 */
import type { CodeSplittingGroup, ChunkingContext as ModuleGraph } from 'rolldown';

/** The modules that determine the chunks, as absolute paths. */
export interface ClientLayout {
  /** The entry point whose static imports make up the client. */
  readonly main: string;
  /** Lists of entry points that need a part of the client and must not load the rest, from the smallest part up. */
  readonly parts: Readonly<Record<string, readonly string[]>>;
  /** The modules that keep their paths. If a part imports one of them, the part's chunk takes that path. */
  readonly separate: readonly string[];
}

/** Returns the groups that make one chunk of each part, and one of the rest of the client. */
export function clientChunks({ main, parts, separate }: ClientLayout): CodeSplittingGroup[] {
  const excluded = new Set([main, ...separate]);
  const clientOf = (graph: ModuleGraph): Set<string> => staticImports(graph, [main]).difference(excluded);
  // A module belongs to the first group that selects it or one of its importers.
  return Object.entries({ ...parts, client: [main] }).map(([name, entries]) =>
    groupOf(name, (graph) => clientOf(graph).intersection(staticImports(graph, entries))),
  );
}

/** Returns a group for the chunk `name`, which contains the modules that `select` returns. */
function groupOf(name: string, select: (graph: ModuleGraph) => Set<string>): CodeSplittingGroup {
  let modules: Set<string> | undefined;
  return {
    debugName: name,
    name(id, graph) {
      modules ??= select(graph);
      return modules.has(id) ? name : null;
    },
  };
}

/** Returns `roots` and all modules that load with them. */
function staticImports(graph: ModuleGraph, roots: readonly string[]): Set<string> {
  const found = new Set(roots);
  for (const id of found) for (const imported of graph.getModuleInfo(id)?.importedIds ?? []) found.add(imported);
  return found;
}
