/** Determines a node's listen address and advertised address from its options and the machine's network interfaces. */
import { networkInterfaces } from 'node:os';
import { formatAddress, isLoopback, isWildcard, parseAddress } from '../base/address.ts';
import type { JoinSource } from '../base/join-source.ts';
import type { Address } from '../base/ports.ts';
import { redactCredentials } from '../base/secret.ts';
import { usage } from '../errors.ts';

export interface PlaceOptions {
  readonly listen?: string;
  readonly advertise?: string;
  /** The addresses from `--peers`. Empty if the option is not set. */
  readonly members: readonly string[];
  readonly joins: readonly JoinSource[];
  /** The port for addresses that do not specify one. */
  readonly port: number;
}

export interface NodeAddresses {
  readonly listen: Address;
  /** The address that the node advertises. It is never a wildcard. */
  readonly address: string;
  /**
   * The node's address as written in its options, which may be a wildcard. The default state directory is named after
   * it.
   */
  readonly configured: string;
  /**
   * The sorted addresses of the nodes with which this node may bootstrap a cluster. Empty if `--peers` is not set or
   * does not include this node.
   */
  readonly members: readonly string[];
}

type ConfiguredAddresses = Pick<NodeAddresses, 'listen' | 'configured'>;

/**
 * Derives the addresses of a node from its options and from the addresses of its machine.
 * @throws KeyvalError KV_USAGE if the options are contradictory or do not determine the addresses
 */
export function resolveAddresses(
  options: PlaceOptions,
  machine: readonly string[] = addressesOfMachine(),
): NodeAddresses {
  const isJoining = options.members.length === 0 && options.joins.length > 0;
  const { listen, configured } = isJoining ? addressesOfJoiner(options, machine) : addressesOfMember(options, machine);
  const address = withoutWildcard(configured, listen.host, machine);
  const peers = options.members.includes(configured) ? options.members : [];
  const members = peers.map((peer) => (peer === configured ? address : withoutWildcard(peer, null, machine)));
  return { listen, address, configured, members: [...new Set(members)].sort() };
}

/**
 * Replaces a wildcard host with the host that the node listens on, if that is a specific one, and otherwise with
 * loopback. Loopback is where a connection to a wildcard ends up, and unlike the address of a container it survives a
 * restart.
 */
function withoutWildcard(address: string, listenHost: string | null, machine: readonly string[]): string {
  const { host, port } = addressOf('advertise', address, 0);
  if (!isWildcard(host)) return address;
  if (listenHost !== null && !isWildcard(listenHost)) return formatAddress({ host: listenHost, port });
  // A listener on :: also accepts IPv4, and many containers have no ::1.
  const isIpv6 = !`${host}${listenHost}`.includes('.') && machine.includes('::1');
  return formatAddress({ host: isIpv6 ? '::1' : '127.0.0.1', port });
}

/**
 * Parses the address given for `--<option>`, using `port` if the text specifies none.
 * @throws KeyvalError KV_USAGE if the text is not a valid address.
 */
export function addressOf(option: string, text: string, port: number): Address {
  const address = parseAddress(text, port);
  if (address !== null) return address;
  throw usage(
    `--${option}: '${redactCredentials(text)}' is not a valid address; expected host, host:port or [v6]:port`,
  );
}

function addressesOfMachine(): readonly string[] {
  const interfaces = Object.values(networkInterfaces()).flatMap((entries) => entries ?? []);
  return interfaces.map(({ address }) => address);
}

// ---- with --peers, or as a single node

function addressesOfMember(options: PlaceOptions, machine: readonly string[]): ConfiguredAddresses {
  const listen = listenAddress(options, machine);
  return { listen, configured: ownAddress(options, listen) };
}

function listenAddress({ listen, members, port }: PlaceOptions, machine: readonly string[]): Address {
  if (listen !== undefined) return addressOf('listen', listen, port);
  if (members.length === 0) return { host: '127.0.0.1', port };
  const isOwn = (host: string): boolean => isLoopback(host) || machine.includes(host);
  const own = members.filter((member) => isOwn(addressOf('peers', member, port).host));
  if (own.length === 1) return addressOf('peers', own[0] as string, port);
  const peers = members.join(',');
  if (own.length === 0) {
    throw usage(
      `none of --peers ${peers} is an address of this machine; specify this node's address, for example: --listen ADDRESS --advertise ${members[0]}`,
    );
  }
  throw usage(
    `several of --peers are addresses of this machine; specify this node's address, for example: --peers ${peers} --listen ${own[0]}`,
  );
}

function ownAddress({ advertise, members, joins, port }: PlaceOptions, listen: Address): string {
  const address = formatAddress(advertise === undefined ? listen : addressOf('advertise', advertise, port));
  if (members.length > 0 && advertise === undefined && isWildcard(listen.host)) {
    throw usage(
      `--listen ${listen.host} is a wildcard that other nodes cannot connect to; specify this node's entry in --peers, for example: --listen ${listen.host} --advertise ${members[0]}`,
    );
  }
  // With --join, a node outside --peers joins the cluster of those peers. All replicas of a StatefulSet can then share
  // one command line.
  if (members.length > 0 && joins.length === 0 && !members.includes(address)) {
    const option = advertise === undefined ? 'listen' : 'advertise';
    throw usage(
      `--${option} ${address} is not among --peers ${members.join(',')}; list all nodes, including this one, or add --join to join their cluster`,
    );
  }
  return address;
}

// ---- with only --join

/**
 * Determines the addresses of a node that has `--join` but no `--peers`. If all join sources are loopback addresses,
 * the node defaults to loopback too. Otherwise it defaults to the machine's external address.
 */
function addressesOfJoiner(options: PlaceOptions, machine: readonly string[]): ConfiguredAddresses {
  const { joins, port } = options;
  const advertise = options.advertise === undefined ? null : addressOf('advertise', options.advertise, port);
  const isLocal = joins.every((source) => source.kind === 'address' && isLoopback(source.address.host));
  const loopback = isLocal ? { host: '127.0.0.1', port } : null;
  const listen =
    options.listen === undefined
      ? (loopback ?? listenFor(advertise ?? { host: externalHost(machine), port }, machine))
      : addressOf('listen', options.listen, port);
  const own = advertise ?? (isWildcard(listen.host) ? { host: externalHost(machine), port: listen.port } : listen);
  if (own.port === 0 && own !== listen) {
    throw usage(`with --port 0 and --join, other nodes cannot know this node's port; specify --advertise HOST:PORT`);
  }
  return { listen, configured: formatAddress(own) };
}

/**
 * Returns the address to listen on for the advertised address `own`. If `own` is a host name or a forwarded address
 * that belongs to no local interface, the node listens on all interfaces.
 */
function listenFor(own: Address, machine: readonly string[]): Address {
  if (machine.includes(own.host) || isLoopback(own.host)) return own;
  return { host: machine.some((address) => address.includes(':')) ? '::' : '0.0.0.0', port: own.port };
}

/**
 * Returns the machine's only external address, preferring IPv4. Loopback and link-local addresses do not count.
 * @throws KeyvalError KV_USAGE if the machine has no such address or several.
 */
function externalHost(machine: readonly string[]): string {
  const external = machine.filter((host) => !isLoopback(host) && !/^(?:169\.254\.|fe[89ab].:)/i.test(host));
  const v4 = external.filter((host) => !host.includes(':'));
  const found = v4.length > 0 ? v4 : external;
  if (found.length === 1) return found[0] as string;
  const which =
    found.length === 0 ? 'no address that other nodes can reach' : `several addresses, ${found.join(' and ')}`;
  throw usage(
    `this machine has ${which}; specify this node's address, for example: --advertise ${found[0] ?? 'ADDRESS'}`,
  );
}
