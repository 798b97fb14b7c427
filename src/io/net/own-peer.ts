/**
 * Which of --peers a node is where they are host names: the one called like this machine, else the one whose name leads to
 * an address of this machine. Where the addresses themselves tell, node-options.ts finds out alone.
 */
import { lookup } from 'node:dns/promises';
import { hostname, networkInterfaces } from 'node:os';
import { formatAddress, isLoopback, isWildcard, parseAddress } from '../../base/address.ts';
import type { Address } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';

interface Places {
  readonly peers?: readonly string[];
  readonly listen?: string;
  readonly advertise?: string;
  readonly port?: number;
}

export interface Machine {
  readonly name: string;
  /** Of its network cards. */
  readonly addresses: readonly string[];
  /** The addresses that a name leads to; none: it leads nowhere, or not yet. */
  addressesOf(host: string): Promise<readonly string[]>;
}

/**
 * The options, with `listen` and `advertise` where they follow from a name.
 * @throws KeyvalError KV_USAGE when several names are this machine
 */
export async function withOwnPeer<T extends Places>(options: T, machine: Machine = thisMachine()): Promise<T> {
  const { peers, advertise, port } = options;
  if (advertise !== undefined || !Array.isArray(peers)) return options;
  const members = peers.map((peer) => addressOf(peer, port));
  const listen = options.listen === undefined ? null : addressOf(options.listen, port);
  const isSaid = ({ host }: Address): boolean =>
    listen === null ? isLoopback(host) || machine.addresses.includes(host) : host === listen.host;
  if (members.some((member) => member === null || isSaid(member))) return options;
  const names = (members as Address[]).filter(({ host }) => !isIp(host));
  const own = await ownName(names, listen === null || isWildcard(listen.host) ? null : listen.host, machine);
  if (own === null) return options;
  const found = listen ?? { host: await hostToListenOn(own.host, machine), port: own.port };
  return { ...options, advertise: formatAddress(own), listen: formatAddress(found) };
}

async function ownName(
  names: readonly Address[],
  listenHost: string | null,
  machine: Machine,
): Promise<Address | null> {
  const called = names.filter(({ host }) => isCalled(host.toLowerCase(), machine.name.toLowerCase()));
  if (called.length === 1 && listenHost === null) return called[0] as Address;
  const isHere = (address: string): boolean =>
    listenHost === null ? isLoopback(address) || machine.addresses.includes(address) : address === listenHost;
  const found = await Promise.all(names.map(async ({ host }) => (await machine.addressesOf(host)).some(isHere)));
  const own = names.filter((_, at) => found[at]);
  if (own.length < 2) return own[0] ?? null;
  const all = own.map(formatAddress);
  const text = `several of --peers are this machine, ${all.join(' and ')}; say which one this node is: --advertise ${all[0]}`;
  throw new KeyvalError('KV_USAGE', text);
}

/** `db1` is db1.example, whichever of the two says more. */
function isCalled(host: string, name: string): boolean {
  return host === name || host.startsWith(`${name}.`) || name.startsWith(`${host}.`);
}

/** Many systems give their own name an address that nobody else reaches: then it listens on all there are. */
async function hostToListenOn(name: string, machine: Machine): Promise<string> {
  const addresses = await machine.addressesOf(name);
  const outward = addresses.find((address) => machine.addresses.includes(address) && !isLoopback(address));
  return outward ?? (machine.addresses.some(isIpv6) ? '::' : '0.0.0.0');
}

function addressOf(text: unknown, port: number | undefined): Address | null {
  return typeof text === 'string' ? parseAddress(text, port) : null;
}

function isIp(host: string): boolean {
  return isIpv6(host) || /^[\d.]+$/.test(host);
}

function isIpv6(host: string): boolean {
  return host.includes(':');
}

function thisMachine(): Machine {
  const cards = Object.values(networkInterfaces()).flatMap((entries) => entries ?? []);
  return {
    name: hostname(),
    addresses: cards.map(({ address }) => address),
    addressesOf: async (host) => {
      const found = await lookup(host, { all: true }).catch(() => []);
      return found.map(({ address }) => address);
    },
  };
}
