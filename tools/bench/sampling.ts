/** Takes the samples of a benchmark: alternating rounds, elapsed time and the CPU usage of nodes. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Client } from '../../src/client.ts';

/**
 * Runs each measurement once per round, starting each round with a different one, so that a change in the machine's
 * speed affects all of them. Returns the results of each measurement in round order.
 */
export async function alternate<Name extends string, Result>(
  rounds: number,
  measurements: Readonly<Record<Name, () => Promise<Result>>>,
): Promise<Record<Name, Result[]>> {
  const names = Object.keys(measurements) as Name[];
  const results = Object.fromEntries(names.map((name) => [name, [] as Result[]])) as Record<Name, Result[]>;
  for (let round = 0; round < rounds; round++) {
    for (let step = 0; step < names.length; step++) {
      const name = names[(round + step) % names.length] as Name;
      results[name].push(await measurements[name]());
    }
  }
  return results;
}

/** Returns the wall-clock time that `work` takes, in seconds. */
export async function secondsFor(work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work();
  return (performance.now() - startMs) / 1000;
}

/** Returns the CPU usage of each of `endpoints` over the next `seconds`, in percent of one core. */
export async function cpuPercents(client: Client, endpoints: readonly string[], seconds: number): Promise<number[]> {
  const before = await client.status();
  await delay(seconds * 1000);
  const after = await client.status();
  return endpoints.map((address) => {
    const [start, end] = [before, after].map(({ nodes }) => nodes.find(({ endpoint }) => endpoint === address));
    if (start?.state !== 'up' || end?.state !== 'up') throw new Error(`node ${address} does not reply`);
    return (100 * (end.cpuMicros - start.cpuMicros)) / 1000 / (end.uptimeMs - start.uptimeMs);
  });
}
