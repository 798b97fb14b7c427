/**
 * The child process of the microbenchmarks. Each measurement runs in a fresh process, so that earlier ones cannot
 * affect the heap or the JIT.
 */
import { answerQuestions } from '../../child.ts';
import { MapKeyspace, TableKeyspace } from './keyspace.ts';
import { inProcess, type MemoryFigures, measureMemory, node, redis, type Subject } from './memory.ts';
import { measurePath, type PathFigure, type PathGroup, pathsOf } from './paths.ts';

export type SubjectName = 'tables' | 'one-table' | 'map' | 'node' | 'redis';

const subjects: Readonly<Record<SubjectName, (stack: AsyncDisposableStack) => Promise<Subject>>> = {
  tables: async () => inProcess(new TableKeyspace(256)),
  'one-table': async () => inProcess(new TableKeyspace(1)),
  map: async () => inProcess(new MapKeyspace()),
  node,
  redis,
};

export type MicroQuestion = { readonly keys: number; readonly seconds: number } & (
  | { readonly paths: PathGroup }
  | { readonly memory: SubjectName }
);

answerQuestions(async (question: MicroQuestion): Promise<PathFigure[] | MemoryFigures> => {
  const { keys, seconds } = question;
  if ('memory' in question) {
    await using stack = new AsyncDisposableStack();
    return await measureMemory(await subjects[question.memory](stack), keys, seconds);
  }
  const figures: PathFigure[] = [];
  for (const path of pathsOf(question.paths, keys)) figures.push(await measurePath(path, seconds));
  return figures;
});
