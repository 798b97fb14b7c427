/**
 * `npm run bench -- table`: measures the CPU time of each feature through each interface, beside the same job on Redis
 * or etcd. To measure another operation, add a row to a file in `rows/`.
 */
import { existsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { resolve } from 'node:path';
import { builtEntry, root } from '../../cluster/checkout.ts';
import { count, currentMachine, machineText } from '../../figures.ts';
import { decimal, flag, integer, oneOf, runTool, text, usage } from '../../options.ts';
import { whyMissing } from '../store/comparison.ts';
import { DataSet } from '../store/data-set.ts';
import { prepareRun } from '../store/systems.ts';
import { type Cost, measureSides, type Timing } from './measure.ts';
import { formatComparison, formatProblem, HEADING } from './report.ts';
import { onKeyval, type Row } from './row.ts';
import { selectRows } from './rows.ts';
import { Systems } from './systems.ts';

/** A row fails if it takes this much longer than its warm-ups and slices should. */
const ROW_GRACE_MS = 600_000;

/** Returns the lines of a row: one for the reference, and one for the other checkout if there is one. */
async function measureRow(row: Row, systems: Systems, timing: Timing, against: string | null): Promise<string[]> {
  const { name, job, reference, isContinuous } = row;
  const missing = reference.requires && whyMissing(reference.requires);
  if (missing) return [formatProblem(name, `not measured: ${missing}`)];
  const others = [reference, ...(against === null ? [] : [onKeyval('the other checkout', job, against, row)])];
  const sides = [onKeyval('keyval', job, root, row), ...others];
  const plannedMs = sides.length * (timing.warmUpMs + timing.rounds * timing.sliceMs);
  const signal = AbortSignal.timeout(Math.ceil(plannedMs) + ROW_GRACE_MS);
  const costs: Record<string, Cost[]> = {};
  for (const group of isContinuous ? sides.map((side) => [side]) : [sides])
    Object.assign(costs, await measureSides(group, systems, timing, signal));
  return others.map((other) => formatComparison(name, costs.keyval as Cost[], other.name, costs[other.name]));
}

await runTool(
  {
    name: 'bench -- table',
    about: 'Measures the CPU time of the rows whose names match a regular expression, or of all rows.',
    operands: '[PATTERN ...]',
    options: {
      list: flag('only print the names of the rows'),
      store: oneOf("keyval's store; with the default one, Redis also syncs each write", ['default', 'none'], 'default'),
      against: text('path of another built checkout to compare with this one', null),
      rounds: integer('the number of slices of each system', 5),
      seconds: decimal('the duration of a slice', 0.2, 600),
      warmUp: decimal(
        "the seconds of load before a row's first slice; with fewer, V8 has not optimized the code",
        4,
        600,
        0,
      ),
      keys: integer('the number of keys of the rows that move an entire data set', 200_000, 1000, 10_000_000),
      folder: text('where to create temporary files; its disk determines the durable writes', tmpdir()),
      port: integer('the first port to try', 24_300, 1, 65_000),
    },
    notes: "Example: npm run bench -- table '^native (get|put)' 'HSET 10, pool'\n\nExits with 1 if a row fails.",
  },
  async ({ list, store, rounds, seconds, warmUp, keys, port, ...options }, patterns) => {
    const rows = selectRows(patterns);
    if (list) {
      console.log(rows.map(({ name }) => name).join('\n'));
      return 0;
    }
    const against = options.against === null ? null : resolve(options.against);
    if (against !== null && !existsSync(builtEntry(against)))
      throw usage(`--against must be a built checkout, but ${builtEntry(against)} is missing; run npm run build there`);
    const folder = prepareRun(options.folder);
    const hasStore = store === 'default';
    await using systems = new Systems({ hasStore, data: new DataSet(keys, folder), folder, port });
    const timing = { rounds, sliceMs: 1000 * seconds, warmUpMs: 1000 * warmUp };
    console.log(machineText(currentMachine()));
    console.log(hasStore ? 'keyval has its default store, and Redis syncs each write.' : 'Only etcd writes to disk.');
    console.log(`CPU time per operation, as servers + clients. Medians of ${count(rounds, 'round')}.`);
    console.log(`A ratio divides keyval's figure by the other's, and is followed by its range.\n\n${HEADING}`);
    let exitCode = 0;
    for (const row of rows) {
      try {
        console.log((await measureRow(row, systems, timing, against)).join('\n'));
      } catch (error) {
        console.log(formatProblem(row.name, `failed: ${error}`));
        console.error(error);
        exitCode = 1;
      }
    }
    return exitCode;
  },
);
