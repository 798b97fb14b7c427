/**
 * `npm run bench -- busy-key`: one client alternately increments and reads one key of a three-node cluster at a fixed
 * rate, without awaiting earlier calls. It checks every result against the order of the calls, and reports the latency.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { startBuiltCluster } from '../cluster/cluster.ts';
import { digits, percentile } from '../figures.ts';
import { decimal, integer, runTool } from '../options.ts';

const KEY = 'visits';

await runTool(
  {
    name: 'bench -- busy-key',
    about: 'Measures alternating writes and reads of one key. Exits with 1 if a call fails or returns a wrong value.',
    options: {
      rate: integer('calls per second, half of which are reads', 5000),
      seconds: decimal('measurement time', 10),
      warmUp: decimal('warm-up time in seconds', 10),
      port: integer('the first port to try', 25_650, 1, 65_000),
    },
  },
  async ({ rate, seconds, warmUp, port }) => {
    await using cluster = await startBuiltCluster({ port });
    const client = await cluster.connect();
    await client.put(KEY, '0');
    const latenciesMs: number[] = [];
    const errors: string[] = [];
    const call = async (index: number): Promise<void> => {
      const calledMs = performance.now();
      const expected = `${Math.floor(index / 2) + 1}`;
      const result = await (index % 2 === 0 ? client.incr(KEY) : client.get(KEY)).then(String, String);
      if (result !== expected) errors.push(`expected ${expected}, got ${result}`);
      if (index >= warmUp * rate) latenciesMs.push(performance.now() - calledMs);
    };
    const pending = new Set<Promise<unknown>>();
    const total = (warmUp + seconds) * rate;
    for (let index = 0, startMs = performance.now(); index < total; await sleep(1)) {
      const due = Math.min(total, ((performance.now() - startMs) * rate) / 1000);
      for (; index < due; index += 1) {
        const done: Promise<unknown> = call(index).then(() => pending.delete(done));
        pending.add(done);
      }
    }
    await cluster.whileServing(Promise.all(pending));
    await client.close();
    const [p50, p99, max] = [50, 99, 100].map((percent) => digits(percentile(latenciesMs, percent)));
    process.stdout.write(`${total} calls at ${rate} a second, ${errors.length} failed or out of order\n`);
    process.stdout.write(`latency in ms: p50 ${p50}, p99 ${p99}, maximum ${max}\n`);
    if (errors.length > 0) process.stderr.write(`The first error: ${errors[0]}\n`);
    return errors.length === 0 ? 0 : 1;
  },
);
