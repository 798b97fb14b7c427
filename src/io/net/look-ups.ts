/**
 * Names to addresses. Hosts are asked for as every connection does it (getaddrinfo: the system's files, search domains, name
 * servers), SRV records at the name servers alone; both at others where the node was given some.
 */
import { promises as dns, type LookupAddress } from 'node:dns';
import { formatAddress, parseAddress } from '../../base/address.ts';
import type { Address, LookUps } from '../../base/ports.ts';

/** Of one question to one server; the resolver makes it longer with each try. */
const TIMEOUT_MS = 1000;
const TRIES = 2;
export const DNS_PORT = 53;

const meanings: Readonly<Record<string, string>> = {
  ENOTFOUND: 'this name does not exist, or has no address',
  ENODATA: 'this name has no such records',
  EAI_AGAIN: 'no name server answers',
  ETIMEOUT: 'no name server answers',
  ECONNREFUSED: 'no name server answers',
  ESERVFAIL: 'the name server has failed to find out',
};

/** `servers`: `host:port` of those to be asked; none: as the system is set up. `cancel` ends the questions to name servers. */
export function lookUpsOf(servers: readonly string[]): LookUps & { cancel(): void } {
  const resolver = new dns.Resolver({ timeout: TIMEOUT_MS, tries: TRIES });
  if (servers.length > 0)
    resolver.setServers(servers.map((server) => formatAddress(parseAddress(server, DNS_PORT) as Address)));
  return {
    cancel: () => resolver.cancel(),
    hosts: (name) => told(servers.length > 0 ? resolved(resolver, name) : lookedUp(name)),
    services: async (name) => {
      const targets = (await told(resolver.resolveSrv(name))).map(({ name: host, port }) => ({ host, port }));
      if (servers.length === 0) return targets;
      return (await Promise.all(targets.map((target) => resolveTarget(resolver, target)))).flat();
    },
  };
}

/**
 * Resolves the target of an SRV record at the servers that returned the record: only Consul knows `NODE.node.dc1.consul`.
 * A target that they cannot resolve is returned unchanged, so that the system's resolver is tried when it is dialled.
 */
async function resolveTarget(resolver: dns.Resolver, target: Address): Promise<readonly Address[]> {
  const hosts = await resolved(resolver, target.host).catch(() => []);
  return hosts.length === 0 ? [target] : hosts.map((host) => ({ host, port: target.port, foundAs: target.host }));
}

async function lookedUp(name: string): Promise<readonly string[]> {
  const found: readonly LookupAddress[] = await dns.lookup(name, { all: true });
  return found.map(({ address }) => address);
}

/** A name may have addresses of one kind only: that there are none of the other is no failure. */
async function resolved(resolver: dns.Resolver, name: string): Promise<readonly string[]> {
  const both = await Promise.allSettled([resolver.resolve4(name), resolver.resolve6(name)]);
  const found = both.flatMap((one) => (one.status === 'fulfilled' ? one.value : []));
  const failure = both.find((one) => one.status === 'rejected');
  if (found.length === 0 && failure !== undefined) throw failure.reason;
  return found;
}

/** The failure in words for people. */
async function told<T>(answer: Promise<T>): Promise<T> {
  try {
    return await answer;
  } catch (cause) {
    const { code = '', message } = cause as NodeJS.ErrnoException;
    throw new Error(meanings[code] === undefined ? message : `${meanings[code]} (${code})`, { cause });
  }
}
