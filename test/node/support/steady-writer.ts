/** A client of a simulated cluster that counts upwards without pause, and remembers what was acknowledged. */
import type { StoredCluster } from './stored-cluster.ts';

export interface WriterResult {
  /** The last acknowledged value of each counter. */
  readonly acknowledged: Record<string, string>;
  readonly errors: string[];
}

/** Starts one loop of increments for each of eight keys. The returned function ends them. */
export function writeSteadily(c: StoredCluster): () => Promise<WriterResult> {
  const { client } = c.sim.addClient();
  const result: WriterResult = { acknowledged: {}, errors: [] };
  let isRunning = true;
  const loops = Array.from({ length: 8 }, async (_, index) => {
    while (isRunning) {
      try {
        result.acknowledged[`counter${index}`] = `${await client.incr(`counter${index}`)}`;
      } catch (error) {
        result.errors.push(String(error));
      }
      await c.sleep(50);
    }
  });
  return async () => {
    isRunning = false;
    await Promise.all(loops);
    return result;
  };
}
