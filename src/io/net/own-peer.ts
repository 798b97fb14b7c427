/**
 * Determines which entry of `--peers` is this node when the entries are host names. It prefers the entry that matches
 * the machine's host name, then one that resolves to a local address. Entries that are IP addresses are matched in
 * node/own-address.ts.
 */
import { lookup } from 'node:dns/promises';
import { hostname, networkInterfaces } from 'node:os';
import { formatAddress, isIp, isLoopback, isWildcard, parseAddress } from '../../base/address.ts';
import type { Address } from '../../base/ports.ts';
import { usage } from '../../errors.ts';

interface AddressOptions {
  readonly peers?: readonly string[];
  readonly listen?: string;
  readonly advertise?: string;
  readonly port?: number;
}

export interface Machine {
  readonly name: string;
  /** The IP addresses of the machine's network interfaces. */
  readonly addresses: readonly string[];
  /** Resolves a host name. Returns an empty array if the name cannot be resolved. */
  addressesOf(host: string): Promise<readonly string[]>;
}

/**
 * Returns the options with `listen` and `advertise` filled in if a host name in `peers` refers to this machine.
 * Otherwise returns them unchanged.
 * @throws KeyvalError KV_USAGE if several names refer to this machine.
 */
export async function withOwnPeer<T extends AddressOptions>(options: T, machine: Machine = thisMachine()): Promise<T> {
  const { peers, advertise, port } = options;
  if (advertise !== undefined || !Array.isArray(peers)) return options;
  const members = peers.map((peer) => addressOf(peer, port));
  const listen = options.listen === undefined ? null : addressOf(options.listen, port);
  const matchesByAddress = ({ host }: Address): boolean =>
    listen === null ? isLoopback(host) || machine.addresses.includes(host) : host === listen.host;
  if (members.some((member) => member === null || matchesByAddress(member))) return options;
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
  const matching = names.filter(({ host }) => isSameHost(host.toLowerCase(), machine.name.toLowerCase()));
  if (matching.length === 1 && listenHost === null) return matching[0] as Address;
  const isHere = (address: string): boolean =>
    listenHost === null ? isLoopback(address) || machine.addresses.includes(address) : address === listenHost;
  const found = await Promise.all(names.map(async ({ host }) => (await machine.addressesOf(host)).some(isHere)));
  const own = names.filter((_, at) => found[at]);
  if (own.length < 2) return own[0] ?? null;
  const all = own.map(formatAddress);
  const text = `several entries of --peers refer to this machine (${all.join(' and ')}); specify which one is this node, for example --advertise ${all[0]}`;
  throw usage(text);
}

/** Returns true if two host names are equal or one is a short form of the other, such as `db1` and `db1.example`. */
function isSameHost(host: string, name: string): boolean {
  return host === name || host.startsWith(`${name}.`) || name.startsWith(`${host}.`);
}

/**
 * Returns the local address that `name` resolves to. Many systems map their own name to a loopback address, which peers
 * cannot reach; in that case, returns the wildcard address.
 */
async function hostToListenOn(name: string, machine: Machine): Promise<string> {
  const addresses = await machine.addressesOf(name);
  const outward = addresses.find((address) => machine.addresses.includes(address) && !isLoopback(address));
  return outward ?? (machine.addresses.some((address) => address.includes(':')) ? '::' : '0.0.0.0');
}

function addressOf(text: unknown, port: number | undefined): Address | null {
  return typeof text === 'string' ? parseAddress(text, port) : null;
}

function thisMachine(): Machine {
  const interfaces = Object.values(networkInterfaces()).flatMap((entries) => entries ?? []);
  return {
    name: hostname(),
    addresses: interfaces.map(({ address }) => address),
    addressesOf: async (host) => {
      const found = await lookup(host, { all: true }).catch(() => []);
      return found.map(({ address }) => address);
    },
  };
}
