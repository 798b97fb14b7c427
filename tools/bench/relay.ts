/**
 * `npm run bench -- relay`: measures the throughput of a client behind a TCP load balancer, relative to a client that
 * connects directly.
 *
 * The load is 80 % gets and 20 % puts, and alternates between the routes every 300 ms. The balancer is a TCP relay in
 * Node.js on the same machine. The result is the median of 15 rounds.
 */

import { type Client, connect } from '../../src/index.ts';
import type { RelayNetwork } from '../chaos/relay.ts';
import { startBuiltCluster } from '../cluster/cluster.ts';
import { currentMachine, digits, machineText, medianOf, ratiosOf, table } from '../figures.ts';
import { runLoops } from '../load.ts';
import { integer, integers, runTool } from '../options.ts';
import { startThread } from '../thread.ts';
import { alternateAfterWarmUp } from './sampling.ts';

const KEYS = 10_000;
const SLICE_MS = 300;
const VALUE = 'v'.repeat(64);

await runTool(
  {
    name: 'bench -- relay',
    about:
      'Measures the throughput of 80 % gets and 20 % puts on three nodes over three routes: direct connections, a round-robin TCP load balancer in front of all nodes, and a balancer in front of only the two other nodes, which relay the connection to the primary.',
    options: {
      loops: integers('numbers of concurrent requests', [1, 64, 512], 10_000),
      rounds: integer('samples per route; the median is reported', 15),
      port: integer('the first port to try', 25_800, 1, 65_000),
    },
  },
  async ({ loops, rounds, port }) => {
    await using cluster = await startBuiltCluster({ port });
    await using direct = await connect([...cluster.endpoints]);
    const primary = (await direct.locate('key-0')).primary as string;
    const addresses = [
      { listen: `127.0.4.1:${port}`, target: [...cluster.endpoints] },
      { listen: `127.0.4.2:${port}`, target: cluster.endpoints.filter((address) => address !== primary) },
    ];
    await using _relays = await startThread<RelayNetwork>(new URL('../chaos/relay-thread.ts', import.meta.url), {
      addresses,
    });
    await using toAll = await connect(`127.0.4.1:${port}`, { directRouting: false });
    await using toOthers = await connect(`127.0.4.2:${port}`, { directRouting: false });
    const rows: string[][] = [];
    for (const count of loops) {
      const rate = (client: Client) => (): Promise<number> => cluster.whileServing(rateOf(client, count));
      const rates = await alternateAfterWarmUp(rounds, {
        direct: rate(direct),
        all: rate(toAll),
        others: rate(toOthers),
      });
      const columns = [rates.direct, ratiosOf(rates.all, rates.direct), ratiosOf(rates.others, rates.direct)];
      rows.push([`${count}`, ...columns.map((figures) => digits(medianOf(figures)))]);
    }
    console.log(table(['in flight', 'direct, requests/s', 'balancer', 'balancer and relaying node'], rows));
    console.log(machineText(currentMachine()));
    return 0;
  },
);

/** Sends gets and puts through `kv` for a short period, `loops` at a time, and returns the requests per second. */
async function rateOf(kv: Client, loops: number): Promise<number> {
  const startMs = performance.now();
  const count = await runLoops({ loops, durationMs: SLICE_MS }, (index) => {
    const key = `key-${index % KEYS}`;
    return index % 5 === 4 ? kv.put(key, VALUE) : kv.get(key);
  });
  return (1000 * count) / (performance.now() - startMs);
}
