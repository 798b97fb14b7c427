/** Resolves the seeds passed to `join` to `IP:port` addresses, because gossip sends datagrams only to IP addresses. */
import { formatAddress, isIp } from '../../../base/address.ts';
import type { JoinSource } from '../../../base/join-source.ts';
import type { Address, DnsResolver } from '../../../base/ports.ts';

/** Resolves an address, host name, `dns:` name or `srv:` name. Rejects with the lookup error if resolution fails. */
export async function resolveSource(
  source: Exclude<JoinSource, { kind: 'multicast' }>,
  lookUps: DnsResolver,
): Promise<string[]> {
  if (source.kind === 'address') return resolveAddress(source.address, lookUps);
  if (source.kind === 'dns') return resolveAddress({ host: source.name, port: source.port }, lookUps);
  const targets = await lookUps.services(source.name);
  const results = await Promise.allSettled(targets.map((target) => resolveAddress(target, lookUps)));
  const found = results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []));
  const failure = results.find((result) => result.status === 'rejected');
  if (found.length === 0 && failure !== undefined) throw failure.reason;
  return found;
}

export async function resolveAddress({ host, port }: Address, lookUps: DnsResolver): Promise<string[]> {
  const hosts = isIp(host) ? [host] : await lookUps.hosts(host);
  return hosts.map((found) => formatAddress({ host: found, port }));
}
