/**
 * `npm run bench -- growth`: checks that CPU time and memory grow at most linearly with each input that a user can
 * scale, such as the number of keys or locks.
 *
 * CPU time is the user and system time of all threads, minus that of the idle process, as the median of seven samples.
 * Memory is heap plus array buffers after a collection, minus a baseline. It includes fixed costs, so linear growth
 * shows as less than 10 times, and it excludes the lease-renewal thread.
 *
 * With 10,000 calls in flight, the garbage collector has to copy their objects, which raises client CPU ratios above
 * 10. With `--small-heap`, both sizes incur that cost. The rows about held locks keep at most 1,000 calls in flight.
 * Client CPU ratios vary between runs, so repeat a row that is close to the limit.
 */
import { Child } from '../../child.ts';
import { currentMachine, machineText, table } from '../../figures.ts';
import { flag, integer, runTool, someOf } from '../../options.ts';
import { settlingArgs } from '../gc-watch.ts';
import type { Question, Result } from './measure.ts';
import { type Costs, cellOf, FACTOR, growsTooFast, RATIO_MAX, RESOLUTION } from './ratios.ts';
import { type Row, rows } from './rows.ts';

const COLUMNS = [
  'row',
  'input',
  'usual size',
  'client CPU, ms',
  'client memory, KiB',
  'node CPU, ms',
  'node memory, KiB',
];

/**
 * Shrinks V8's young generation, so that the garbage collector copies live objects at every input size. With the
 * default size, only large inputs would pay for copying, which would look like worse than linear growth.
 */
const SMALL_YOUNG_GENERATION = '--max-semi-space-size=1';

function cellsOf(costs: Costs | null): string[] {
  if (costs === null) return ['', ''];
  return [cellOf(costs.cpuMs, RESOLUTION.cpuMs), cellOf(costs.kibibytes, RESOLUTION.kibibytes)];
}

await runTool(
  {
    name: 'bench -- growth',
    about: `Measures CPU time and memory for each input at a typical size and at ${FACTOR} times that size.`,
    options: {
      rows: someOf('the rows to measure', Object.keys(rows)),
      rounds: integer('CPU time samples per size; the median is reported', 7),
      smallHeap: flag('use a young generation of 1 MiB, to see whether the garbage collector explains a high ratio'),
      port: integer('the first port to try for the node', 27_400, 1024, 65_000),
    },
    notes: `Exits with 1 if a ratio is above ${RATIO_MAX}.`,
  },
  async ({ rows: names, rounds, smallHeap, port }) => {
    console.log(machineText(currentMachine()));
    const execArgv = smallHeap ? [...settlingArgs, SMALL_YOUNG_GENERATION] : settlingArgs;
    const lines: string[][] = [];
    const failed: string[] = [];
    for (const name of names) {
      const { about, size, inProcess } = rows[name] as Row;
      const startMs = performance.now();
      await using child = new Child(new URL('measure.ts', import.meta.url), { execArgv });
      const { client, node } = await child.ask<Result>({ name, port, rounds } satisfies Question);
      console.error(`${name}: measured in ${Math.round((performance.now() - startMs) / 1000)} s`);
      const input = inProcess === 'member' ? `${about}, per member` : about;
      lines.push([name, input, size.toLocaleString('en'), ...cellsOf(client), ...cellsOf(node)]);
      if (growsTooFast(node) || (client !== null && growsTooFast(client))) failed.push(name);
    }
    console.log(`\n${table(COLUMNS, lines)}\n`);
    console.log(failed.length === 0 ? `No ratio is above ${RATIO_MAX}.` : `Above ${RATIO_MAX}: ${failed.join(', ')}.`);
    return failed.length === 0 ? 0 : 1;
  },
);
