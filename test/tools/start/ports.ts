/** Finds free ports for tests that start nodes, and waits until they are free again. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Address } from '../../../src/base/ports.ts';
import { planAddresses, probe } from '../../../tools/cluster/addresses.ts';
import { reservePort } from '../../../tools/reserve-port.ts';

/** Returns a port that is free on the loopback addresses of `nodes` nodes. */
export async function freePortFor(nodes: number): Promise<number> {
  for (;;) {
    const port = await reservePort();
    if ((await planAddresses(nodes, port)).taken === null) return port;
  }
}

/** Returns whether all addresses are free, or become free within `withinMs`. */
export async function areFree(addresses: readonly Address[], withinMs: number): Promise<boolean> {
  const until = performance.now() + withinMs;
  for (;;) {
    const found = await Promise.all(addresses.map(probe));
    if (found.every((one) => one === 'free')) return true;
    if (performance.now() > until) return false;
    await delay(20);
  }
}
