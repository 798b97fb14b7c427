/** Stops nodes under load, starts them again, and checks that every acknowledged write is still there. */
import { setTimeout as delay } from 'node:timers/promises';
import { connect } from '../../src/client.ts';
import { startLoops } from '../load.ts';
import { until } from '../until.ts';

/** Stops a node once, as a user would. Resolves with the log of this run after the node has exited. */
export type Stop = () => Promise<string>;

export interface Service {
  readonly address: string;
  start(): Promise<Stop>;
}

export interface StopResult {
  stops: number;
  /** The number of times that a node ended without logging `stopped`. */
  abrupt: number;
  acknowledged: number;
  lost: number;
  slowestStopMs: number;
}

const LOOPS = 16;
const WRITES_BEFORE_STOP = 500;
export const PATIENCE = { timeoutMs: 120_000, intervalMs: 50 } as const;

export function untilReady(address: string): Promise<void> {
  const isReady = async (): Promise<boolean> =>
    (await fetch(`http://${address}/readyz`).catch(() => null))?.ok === true;
  return until(isReady, { ...PATIENCE, goal: `${address} is ready` });
}

/** Stops all nodes of a cluster together, `stops` times. The writers continue until the nodes have exited. */
export async function stopUnderLoad(services: readonly Service[], stops: number): Promise<StopResult> {
  const result: StopResult = { stops, abrupt: 0, acknowledged: 0, lost: 0, slowestStopMs: 0 };
  const addresses = services.map(({ address }) => address);
  const keys: string[] = [];
  for (let round = 0; ; round += 1) {
    const running = await Promise.all(services.map((service) => service.start()));
    const stopAll = (): Promise<string[]> => Promise.all(running.map((stop) => stop()));
    await Promise.all(addresses.map(untilReady));
    await using client = await connect(addresses, { timeoutMs: PATIENCE.timeoutMs });
    result.acknowledged += keys.length;
    result.lost += (await client.getMany(keys.splice(0))).filter((value) => value === null).length;
    if (round === stops) {
      await client.close();
      await stopAll();
      return result;
    }
    const prefix = crypto.randomUUID();
    const load = startLoops(LOOPS, (index) =>
      client.put(`${prefix}/${index}`, 'acknowledged').then(
        () => keys.push(`${prefix}/${index}`),
        () => delay(10),
      ),
    );
    try {
      await until(() => keys.length >= WRITES_BEFORE_STOP, PATIENCE);
      const startMs = performance.now();
      result.abrupt += (await stopAll()).filter((log) => !log.includes('"msg":"stopped"')).length;
      result.slowestStopMs = Math.max(result.slowestStopMs, Math.round(performance.now() - startMs));
    } finally {
      await Promise.all([load.stop(), client.close({ timeoutMs: 1 })]);
    }
  }
}

/** Prints a result, and returns true if every stop was graceful and no write was lost. */
export function reportStops(name: string, { stops, abrupt, acknowledged, lost, slowestStopMs }: StopResult): boolean {
  const writes = `${lost} of ${acknowledged} acknowledged writes lost`;
  console.log(`${name}: ${stops} stops, ${abrupt} abrupt, ${writes}, slowest stop ${slowestStopMs} ms`);
  return abrupt === 0 && lost === 0;
}
