/** Measures the CPU time of `idempotent` in this process and in the nodes. */
import type { Client } from '../../../src/index.ts';
import { rounded, tableText } from '../../figures.ts';
import { processCpuMs } from '../../proc.ts';

const LOOPS = 32;
const ROUNDS = 3;

/** Returns a table with the median of each round's CPU time per call. One more round warms the processes up. */
export async function measureCost(kv: Client, nodePids: readonly number[], calls: number): Promise<string> {
  const call = (id: string): Promise<unknown> => kv.idempotent(`cost/${id}`, { ttlMs: 600_000 }, () => ({ id }));
  const cases = { 'first call': call, duplicate: call, put: (id: string) => kv.put(`cost/${id}`, id) };
  const samples: { name: string; micros: number[] }[] = [];
  const readCpuMs = (): number[] => [processCpuMs([process.pid]), processCpuMs(nodePids)];
  for (let round = 0; round <= ROUNDS; round += 1) {
    for (const [name, run] of Object.entries(cases)) {
      const before = readCpuMs();
      let next = 0;
      const loop = async (): Promise<void> => {
        while (next < calls) await run(`${round}-${next++}`);
      };
      await Promise.all(Array.from({ length: LOOPS }, loop));
      const micros = readCpuMs().map((ms, at) => ((ms - (before[at] as number)) * 1000) / calls);
      if (round > 0) samples.push({ name, micros });
    }
  }
  const rows = [...Map.groupBy(samples, ({ name }) => name)].map(([name, own]) => {
    const median = (at: number): number =>
      own.map(({ micros }) => micros[at] as number).sort((a, b) => a - b)[ROUNDS >> 1] as number;
    return [name, rounded(median(0)), rounded(median(1))];
  });
  return tableText(['CPU time', 'client, µs', 'all nodes, µs'], rows);
}
