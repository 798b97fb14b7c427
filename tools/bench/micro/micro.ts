/**
 * `npm run bench -- micro`: measures the time per operation of the data structures on the hot paths, the memory per
 * key, and the garbage collection pauses of a process with many keys. Each measurement runs in its own process.
 */
import { Child } from '../../child.ts';
import { currentMachine, spreadOf } from '../../figures.ts';
import { decimal, flag, integer, integers, runTool, someOf } from '../../options.ts';
import { isRedisInstalled } from '../../redis.ts';
import { settlingArgs } from '../gc-watch.ts';
import type { MicroQuestion, SubjectName } from './child.ts';
import type { MemoryFigures } from './memory.ts';
import { type PathFigure, pathGroups } from './paths.ts';
import { type MemoryResult, type MicroReport, subjects, toMarkdown } from './report.ts';

const subjectNames = Object.keys(subjects) as SubjectName[];
/** A Map with millions of Buffers exceeds V8's default heap limit on a small machine. */
const execArgv = [...settlingArgs, '--max-old-space-size=8192'];
const KEYS_MAX = 50_000_000;
/**
 * The get/put workload that measures GC pauses runs this many times longer than a timing microbenchmark, so that it
 * includes several full collections.
 */
const MIX_PER_PATH = 4;

await runTool(
  {
    name: 'bench -- micro',
    about:
      'Measures the time per operation on the hot paths, the memory per key, and garbage collection pauses with many keys.',
    options: {
      only: someOf('hot paths and key containers to measure', [...new Set([...pathGroups, ...subjectNames])]),
      sizes: integers('key counts at which memory and pauses are measured', [10_000, 1_000_000, 5_000_000], KEYS_MAX),
      keys: integer('number of keys in the tables for the get and put benchmarks', 1_000_000, 1, KEYS_MAX),
      seconds: decimal(
        'measurement time per path and round; the mixed get/put workloads run four times as long',
        0.5,
        600,
      ),
      rounds: integer('number of rounds over all paths', 5, 1, 1000),
      json: flag('print JSON instead of tables'),
    },
  },
  async ({ only, sizes, keys, seconds, rounds, json }) => {
    const machine = currentMachine();
    const nanos = new Map<string, number[]>();
    for (let round = 1; round <= rounds; round++) {
      for (const paths of pathGroups.filter((group) => only.includes(group))) {
        for (const figure of await ask<PathFigure[]>({ paths, keys, seconds })) {
          nanos.set(figure.name, [...(nanos.get(figure.name) ?? []), figure.nanos]);
        }
      }
    }
    const memory: MemoryResult[] = [];
    for (const size of sizes) {
      for (const subject of subjectNames.filter((name) => only.includes(name))) {
        const isAbsent = subject === 'redis' && !isRedisInstalled();
        const question = { memory: subject, keys: size, seconds: seconds * MIX_PER_PATH };
        const figures = isAbsent ? 'redis-server is not installed' : await ask<MemoryFigures>(question);
        memory.push({ subject, keys: size, figures });
      }
    }
    const paths = [...nanos].map(([name, values]) => ({ name, nanos: spreadOf(values) }));
    const report: MicroReport = { machine, paths, memory };
    process.stdout.write(json ? `${JSON.stringify(report, null, 2)}\n` : toMarkdown(report));
    return 0;
  },
);

async function ask<T>(question: MicroQuestion): Promise<T> {
  process.stderr.write(`${Object.values(question)[0]}\n`);
  await using child = new Child(new URL('./child.ts', import.meta.url), { execArgv });
  return await child.ask<T>(question);
}
