/**
 * `npm run bench -- fairness`: lets many loops compete for one lock on a three-node cluster, and reports how often each
 * loop acquires the lock and how long it waits.
 */

import { cpus } from 'node:os';
import { startBuiltCluster } from '../cluster/cluster.ts';
import { digits, percentile } from '../figures.ts';
import { decimal, integer, runTool } from '../options.ts';
import { machineTime } from '../proc.ts';

interface Section {
  readonly loop: number;
  readonly waitedMs: number;
  /** The number of times that competing loops acquired the lock while this request was waiting for it. */
  readonly others: number;
}

await runTool(
  {
    name: 'bench -- fairness',
    about: 'Measures how evenly one contended lock is granted, and how long each contender waits.',
    options: {
      clients: integer('number of clients, all in this process', 4),
      loops: integer('number of loops that compete for the lock, spread over the clients', 64, 2),
      seconds: decimal('measurement time', 10),
      warmUp: decimal('warm-up time in seconds', 10),
      port: integer('the first port to try', 25_600, 1, 65_000),
    },
  },
  async ({ clients, loops, seconds, warmUp, port }) => {
    await using cluster = await startBuiltCluster({ port });
    const all = await Promise.all(Array.from({ length: clients }, () => cluster.connect()));
    const sections: Section[] = [];
    const beginMs = performance.now() + warmUp * 1000;
    const endMs = beginMs + seconds * 1000;
    let taken = 0;
    let stolenMs = machineTime().stolenMs;
    const loopThatWants = async (loop: number): Promise<void> => {
      const client = all[loop % clients] as (typeof all)[number];
      // Each of the loops that compete for the lock runs past the end time if necessary, until it has measured at least
      // one lock request. Otherwise a long stall could leave it without a sample.
      let isMeasured = false;
      for (let now = performance.now(); now < endMs || !isMeasured; now = performance.now()) {
        isMeasured = now >= beginMs;
        const before = taken;
        const lock = await client.lock('the one lock', { fetch: false });
        if (isMeasured) sections.push({ loop, waitedMs: performance.now() - now, others: taken - before });
        taken += 1;
        await lock.release();
      }
    };
    await cluster.whileServing(Promise.all(Array.from({ length: loops }, (_, loop) => loopThatWants(loop))));
    const measuredSeconds = (performance.now() - beginMs) / 1000;
    stolenMs = machineTime().stolenMs - stolenMs;
    await Promise.all(all.map((client) => client.close()));
    const counts = [...Map.groupBy(sections, ({ loop }) => loop).values()].map(({ length }) => length);
    const [least, most] = [Math.min(...counts), Math.max(...counts)];
    const stolen = stolenMs / ((warmUp + measuredSeconds) * 1000 * cpus().length);
    process.stdout.write(`${loops} loops, one lock: ${sections.length} sections, ${Math.round(sections.length / measuredSeconds)} a second
sections of a loop: ${least} to ${most}, ratio ${(most / least).toFixed(2)}
sections of others in a wait: ${waitsText(sections.map(({ others }) => others))}
wait in ms: ${waitsText(sections.map(({ waitedMs }) => waitedMs))}
the host took ${(stolen * 100).toFixed(1)} % of the processors
`);
    return 0;
  },
);

function waitsText(waits: readonly number[]): string {
  const [p50, p99] = [percentile(waits, 50), percentile(waits, 99)];
  return `p50 ${digits(p50)}, p99 ${digits(p99)}, ratio ${(p99 / p50).toFixed(2)}`;
}
