/**
 * `npm run bench -- relay`: measures the throughput of a client behind a TCP load balancer, relative to a client that
 * connects directly.
 */

import { type Client, connect } from '../../src/index.ts';
import type { RelayNetwork } from '../chaos/relay.ts';
import { startBuiltCluster } from '../cluster/cluster.ts';
import { digits, machineFacts, machineText, spreadOf, table } from '../figures.ts';
import { runLoops } from '../load.ts';
import { runTool, whole, wholes } from '../options.ts';
import { startThread } from '../thread.ts';

const KEYS = 10_000;
const SLICE_MS = 300;
const VALUE = 'v'.repeat(64);

await runTool(
  {
    name: 'bench -- relay',
    about:
      'Measures the throughput of 80 % gets and 20 % puts on three nodes over three routes: direct connections, a round-robin TCP load balancer in front of all nodes, and a balancer in front of only the two other nodes, which relay the connection to the primary.',
    options: {
      loops: wholes('numbers of concurrent requests', [1, 64, 512], 10_000),
      rounds: whole('samples per route; the median is reported', 15),
      port: whole('the first port to try', 25_800, 1, 65_000),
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
    const clients = [direct, toAll, toOthers];
    const rows: string[][] = [];
    for (const count of loops) {
      const samples: number[][] = [];
      // The first round warms up.
      for (let round = 0; round <= rounds; round += 1) {
        const rates: number[] = [];
        for (const client of clients) rates.push(await cluster.whileServing(rateOf(client, count)));
        if (round > 0) samples.push(rates);
      }
      const median = (of: (rates: number[]) => number): string => digits(spreadOf(samples.map(of)).median);
      const relative = (index: number): string => median((rates) => (rates[index] as number) / (rates[0] as number));
      rows.push([`${count}`, median(([rate]) => rate as number), relative(1), relative(2)]);
    }
    console.log(table(['in flight', 'direct, requests/s', 'balancer', 'balancer and relaying node'], rows));
    console.log(machineText(machineFacts()));
    return 0;
  },
);

/** Returns the requests per second of one slice. */
async function rateOf(kv: Client, loops: number): Promise<number> {
  const startMs = performance.now();
  const count = await runLoops({ loops, durationMs: SLICE_MS }, (index) => {
    const key = `key-${index % KEYS}`;
    return index % 5 === 4 ? kv.put(key, VALUE) : kv.get(key);
  });
  return (1000 * count) / (performance.now() - startMs);
}
