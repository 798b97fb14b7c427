/** Creates vines on free loopback ports, and ends them when the test finishes. */
import { setImmediate as turn } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import { Vine, type VineOptions } from '../../../../src/vine.ts';

export { until } from '../../../../tools/until.ts';

export function idle(t: ExecutionContext, options: VineOptions = {}): Vine {
  const vine = Vine({ logLevel: 'silent', ...options });
  t.teardown(() => vine.end());
  return vine;
}

export function listening(t: ExecutionContext, options: VineOptions = {}): Promise<Vine> {
  return idle(t, options).listen('127.0.0.1').ready();
}

export function joining(t: ExecutionContext, other: Vine, options: VineOptions = {}): Vine {
  return idle(t, options).listen('127.0.0.1').join(portOf(other));
}

export function portOf(vine: Vine): number {
  return vine.address()?.port as number;
}

/** Waits until the listeners have received all writes, including those that they made themselves. */
export async function settled(): Promise<void> {
  for (let turns = 0; turns < 5; turns += 1) await turn();
}
