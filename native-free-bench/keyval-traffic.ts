/**
 * Generates keyval puts and gets over WebSocket for the add-on benchmark. The node and the client run in the same
 * process, so the measured CPU time includes both.
 */
import { connect, startNode } from '../src/index.ts';
import { payloadOf } from './web-socket.ts';

/**
 * The target number of value bytes in flight. `WINDOW_MAX` limits the number of concurrent requests for small values.
 */
const WINDOW_BYTES: number = 1024 * 1024;
const WINDOW_MAX = 64;

export interface Workload {
  /** The number of requests in one call of `put` or `get`. */
  readonly requests: number;
  put(): Promise<void>;
  /**
   * Reads all keys of the workload.
   * @throws Error if a value differs from the one that was written.
   */
  get(): Promise<void>;
}

export interface KeyvalTraffic extends AsyncDisposable {
  workloadOf(valueBytes: number): Workload;
}

export async function openKeyvalTraffic(): Promise<KeyvalTraffic> {
  const node = await startNode({ port: 0, logLevel: 'silent', data: 'none', new: true });
  await node.ready();
  const kv = await connect(`ws://${node.address}`, { codec: 'buffer', timeoutMs: 60_000 });
  return {
    workloadOf: (valueBytes) => {
      const value = payloadOf(valueBytes);
      const requests = Math.max(1, Math.min(WINDOW_MAX, Math.floor(WINDOW_BYTES / valueBytes)));
      const keys = Array.from({ length: requests }, (_, index) => `key/${index}`);
      return {
        requests,
        put: async () => void (await Promise.all(keys.map((key) => kv.put(key, value)))),
        get: async () => {
          const found = await Promise.all(keys.map((key) => kv.get(key)));
          if (!found.every((one) => one && value.equals(one))) throw new Error('a get returned a different value');
        },
      };
    },
    [Symbol.asyncDispose]: async () => {
      await kv.close();
      await node.close();
    },
  };
}
