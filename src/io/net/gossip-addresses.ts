/** Determines the addresses that a gossip member advertises when it listens on all network interfaces. */
import { networkInterfaces } from 'node:os';
import { formatAddress, isWildcard } from '../../base/address.ts';
import type { Address } from '../../base/ports.ts';

/** Matches the names of container and VM bridge interfaces, whose addresses are often identical on many machines. */
const LOCAL_BRIDGE = /^(?:docker|br-|virbr|cni|podman|lx[cd]br|veth|vboxnet|vmnet)/;
/** Matches IPv6 link-local addresses. They are not advertised, because a peer would also need its own zone ID. */
const IPV6_LINK_LOCAL = /^fe[89ab].:/i;

type Interfaces = Record<string, readonly { readonly address: string; readonly internal: boolean }[] | undefined>;

/** Returns the `host:port` addresses at which peers may reach `bound`, the most promising first and loopback last. */
export function ownAddresses(bound: Address, interfaces: Interfaces = networkInterfaces()): string[] {
  if (!isWildcard(bound.host)) return [formatAddress(bound)];
  const hosts = Object.entries(interfaces)
    .flatMap(([name, entries = []]) => entries.map((entry) => ({ ...entry, rank: rankOf(name, entry.address) })))
    .filter(({ address, internal }) => !internal && !IPV6_LINK_LOCAL.test(address))
    .filter(({ address }) => bound.host === '::' || !address.includes(':'))
    .sort((one, other) => one.rank - other.rank)
    .map(({ address }) => address);
  return [...new Set([...hosts, '127.0.0.1'])].map((host) => formatAddress({ host, port: bound.port }));
}

function rankOf(name: string, address: string): number {
  if (LOCAL_BRIDGE.test(name) || address.startsWith('169.254.')) return 2;
  return address.includes(':') ? 1 : 0;
}
