/**
 * Chooses the listen addresses for a local cluster. Each node gets its own loopback address, and all use the same port,
 * as they would on separate machines. If the system has only 127.0.0.1 (macOS without aliases), the nodes use
 * consecutive ports instead.
 */

import { once } from 'node:events';
import { createServer } from 'node:net';
import { formatAddress } from '../../src/base/address.ts';
import type { Address } from '../../src/base/ports.ts';
import { usage } from '../options.ts';

export interface Plan {
  readonly addresses: readonly Address[];
  /** The first of the planned addresses that is already in use, or null if there is none. */
  readonly taken: Address | null;
}

/** Chooses the addresses of `nodes` nodes at `port`, and checks whether they are free. */
export async function planAddresses(nodes: number, port: number): Promise<Plan> {
  let addresses = Array.from({ length: nodes }, (_, index) => ({ host: `127.0.0.${index + 1}`, port }));
  const last = addresses.at(-1);
  if (last !== undefined && (await probe(last)) === 'no-such-address')
    addresses = addresses.map((_, index) => ({ host: '127.0.0.1', port: port + index }));
  for (const address of addresses) if ((await probe(address)) === 'in-use') return { addresses, taken: address };
  return { addresses, taken: null };
}

/** Returns the first port above `port` at which the addresses of all nodes are free, or null after 100 attempts. */
export async function nextFreePort(nodes: number, port: number): Promise<number | null> {
  for (let next = port + 1; next <= Math.min(port + 100, 65_535 - nodes); next++) {
    if ((await planAddresses(nodes, next)).taken === null) return next;
  }
  return null;
}

/** Returns free addresses for `nodes` nodes, at `port` or a higher port. @throws KeyvalError KV_USAGE if there are none */
export async function freeAddresses(nodes: number, port: number): Promise<string[]> {
  const free = await nextFreePort(nodes, port - 1);
  if (free === null) throw usage(`no free port found at or above ${port}; choose another with --port`);
  return (await planAddresses(nodes, free)).addresses.map(formatAddress);
}

/** Returns `count` consecutive loopback addresses with the same port, starting at 127.0.0.`firstHost`. */
export function loopbackAddresses(count: number, port: number, firstHost = 1): string[] {
  return Array.from({ length: count }, (_, index) => `127.0.0.${firstHost + index}:${port}`);
}

/** Tests whether an address is free by listening on it briefly. Throws if listening fails for an unexpected reason. */
export async function probe({ host, port }: Address): Promise<'free' | 'in-use' | 'no-such-address'> {
  const server = createServer();
  try {
    await once(server.listen({ host, port, exclusive: true }), 'listening');
    await new Promise((resolve) => server.close(resolve));
    return 'free';
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'EADDRINUSE') return 'in-use';
    if (code === 'EADDRNOTAVAIL') return 'no-such-address';
    throw error;
  }
}
