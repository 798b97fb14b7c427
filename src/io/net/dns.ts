/**
 * Performs the DNS lookups for peer discovery. Host names are resolved with getaddrinfo, which honours the hosts file
 * and search domains, and SRV records are queried from the system's name servers. If the node is configured with its
 * own DNS servers, both kinds of lookup use those.
 */
import { promises as dns, type LookupAddress } from 'node:dns';
import { formatAddress, parseAddress } from '../../base/address.ts';
import type { Address, DnsResolver } from '../../base/ports.ts';

/** The timeout of one DNS query to one server. The resolver increases it with each retry. */
const TIMEOUT_MS = 1000;
const TRIES = 2;
export const DNS_PORT = 53;

const errorTexts: Readonly<Record<string, string>> = {
  ENOTFOUND: 'this name does not exist, or has no address',
  ENODATA: 'this name has no records of the requested type',
  EAI_AGAIN: 'no DNS server responded',
  ETIMEOUT: 'no DNS server responded',
  ECONNREFUSED: 'no DNS server responded',
  ESERVFAIL: 'the DNS server failed to resolve the name',
};

/**
 * Creates the DNS lookup functions. `servers` lists DNS servers as `host:port`; if it is empty, the system
 * configuration is used. `cancel` aborts pending DNS queries.
 */
export function lookUpsOf(servers: readonly string[]): DnsResolver & { cancel(): void } {
  const resolver = new dns.Resolver({ timeout: TIMEOUT_MS, tries: TRIES });
  if (servers.length > 0)
    resolver.setServers(servers.map((server) => formatAddress(parseAddress(server, DNS_PORT) as Address)));
  return {
    cancel: () => resolver.cancel(),
    hosts: (name) => withReadableError(servers.length > 0 ? resolveWithDns(resolver, name) : lookUpWithSystem(name)),
    services: async (name) => {
      const targets = (await withReadableError(resolver.resolveSrv(name))).map(({ name: host, port }) => ({
        host,
        port,
      }));
      if (servers.length === 0) return targets;
      return (await Promise.all(targets.map((target) => resolveTarget(resolver, target)))).flat();
    },
  };
}

/**
 * Resolves the target of an SRV record at the servers that returned the record, because names such as
 * `NODE.node.dc1.consul` exist only there. A target that they cannot resolve is returned unchanged, so that the
 * system's resolver is tried when connecting.
 */
async function resolveTarget(resolver: dns.Resolver, target: Address): Promise<readonly Address[]> {
  const hosts = await resolveWithDns(resolver, target.host).catch(() => []);
  return hosts.length === 0 ? [target] : hosts.map((host) => ({ host, port: target.port, foundAs: target.host }));
}

async function lookUpWithSystem(name: string): Promise<readonly string[]> {
  const found: readonly LookupAddress[] = await dns.lookup(name, { all: true });
  return found.map(({ address }) => address);
}

/** Returns the IPv4 and IPv6 addresses of a name. An error for one family is ignored if the other has addresses. */
async function resolveWithDns(resolver: dns.Resolver, name: string): Promise<readonly string[]> {
  const both = await Promise.allSettled([resolver.resolve4(name), resolver.resolve6(name)]);
  const found = both.flatMap((one) => (one.status === 'fulfilled' ? one.value : []));
  const failure = both.find((one) => one.status === 'rejected');
  if (found.length === 0 && failure !== undefined) throw failure.reason;
  return found;
}

/** Awaits a DNS lookup and replaces a known error code with a readable message. */
async function withReadableError<T>(answer: Promise<T>): Promise<T> {
  try {
    return await answer;
  } catch (cause) {
    const { code = '', message } = cause as NodeJS.ErrnoException;
    throw new Error(errorTexts[code] === undefined ? message : `${errorTexts[code]} (${code})`, { cause });
  }
}
