/**
 * Finds the statements of the cores, `state/` and `node/` that the seeds have not executed. A load hook makes each
 * statement set a flag, because V8's own block coverage would double the time of a seed.
 */
import { globSync, readFileSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { fileURLToPath } from 'node:url';
import { parseAst } from 'rolldown/parseAst';
import { childrenOf, type Insertion, type Syntax, withInsertions } from '../../counts/instrument.ts';

export const ROOT: URL = new URL('../../../', import.meta.url);
const WATCHED = 'src/{keyspace,lock,replication,raft,cluster,state,node}/**/*.ts';
const STATEMENT = /^(?!Block|Empty).*Statement$|^VariableDeclaration$/;
const STATEMENTS_MAX = 100_000;

/** A list of numbers for the path of each file. */
export type ByFile = Record<string, number[]>;

interface Statement extends Pick<Syntax, 'start' | 'end'> {
  /** True if the statement is the body of a branch or loop without braces. */
  readonly needsBraces: boolean;
}

/** Returns the statements below the top level of a file, in their order. */
function statementsOf(source: string): Statement[] {
  const statements: Statement[] = [];
  const visit = (parent: Syntax): void => {
    const isList = /Block|SwitchCase/.test(parent.type);
    for (const node of childrenOf(parent)) {
      const isBody = /^(If|For|While|DoWhile)/.test(parent.type) && node.type !== 'VariableDeclaration';
      if (STATEMENT.test(node.type) && (isList || isBody))
        statements.push({ start: node.start, end: node.end, needsBraces: isBody });
      visit(node);
    }
  };
  visit(parseAst(source, { lang: 'ts' }) as unknown as Syntax);
  return statements;
}

function watchedFiles(): string[] {
  return globSync(WATCHED, { cwd: fileURLToPath(ROOT) }).sort();
}

/** Returns the line number of every statement in the watched files. Its index in that list identifies a statement. */
export function statementLines(): ByFile {
  const linesOf = (source: string): number[] =>
    statementsOf(source).map(({ start }) => source.slice(0, start).split('\n').length);
  return Object.fromEntries(watchedFiles().map((path) => [path, linesOf(readFileSync(new URL(path, ROOT), 'utf8'))]));
}

/**
 * Starts recording, which must precede the first import of the watched files. The returned function lists the
 * statements that ran for the first time since its previous call.
 */
export function recordCoverage(): () => ByFile {
  const watched = new Set(watchedFiles());
  const flags = new Uint8Array(STATEMENTS_MAX);
  const unreached = new Map<number, { readonly path: string; readonly index: number }>();
  let count = 0;
  Object.assign(globalThis, { keyvalReached: flags });
  registerHooks({
    load(url, context, next) {
      const loaded = next(url, context);
      const path = url.slice(ROOT.href.length);
      if (!watched.has(path)) return loaded;
      const source = String(loaded.source);
      const insertions = statementsOf(source).flatMap(({ start, end, needsBraces }, index): Insertion[] => {
        unreached.set(count, { path, index });
        const mark = `keyvalReached[${count++}]=1;`;
        return needsBraces
          ? [
              [start, `{${mark}`],
              [end, '}'],
            ]
          : [[start, mark]];
      });
      return { ...loaded, source: withInsertions(source, insertions) };
    },
  });
  return () => {
    const reached: ByFile = {};
    for (const [flag, { path, index }] of unreached) {
      if (!flags[flag]) continue;
      unreached.delete(flag);
      reached[path] ??= [];
      reached[path].push(index);
    }
    return reached;
  };
}
