/**
 * Writes short-lived keys with long names to a simulated cluster. While the durable store is unavailable, their expiry
 * overflows the node's bounded list of unstored changes within seconds (S4).
 */
import type { SideClient } from './side-client.ts';

const ROUND_MS = 200;
const TTL_MS = 100;
/** The size of the keys that expire per second, as a share of the memory limit. The list may use 1/32 of that limit. */
const SHARE_PER_SECOND: number = 1 / 48;

/** Starts the churn and returns a function that stops it. */
export function startChurn(side: SideClient): () => void {
  const { partitions, memoryBytesMax } = side.load.cluster.settings;
  const nameBytes = Math.floor((memoryBytesMax * SHARE_PER_SECOND * ROUND_MS) / 1000 / partitions);
  let count = 0;
  let isOn = true;
  side.repeat('churn', async () => {
    for (let partition = 0; partition < partitions; partition += 1) {
      count += 1;
      const key = side.keyIn(partition, `churn${count}`.padEnd(nameBytes, '_'));
      void side.attempt('churn', side.client.put(key, '1', { ttlMs: TTL_MS, timeoutMs: 5 * ROUND_MS }));
    }
    await side.sleep(ROUND_MS);
    return isOn;
  });
  return () => {
    isOn = false;
  };
}
