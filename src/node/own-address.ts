/** Where a node listens, and the address by which the others know it, as they follow from its options and its machine. */
import { networkInterfaces } from 'node:os';
import { formatAddress, isLoopback, isWildcard, parseAddress } from '../base/address.ts';
import type { JoinSource } from '../base/join-source.ts';
import type { Address } from '../base/ports.ts';
import { withoutSecret } from '../base/secret.ts';
import { KeyvalError } from '../errors.ts';

export interface PlaceOptions {
  readonly listen?: string;
  readonly advertise?: string;
  /** Of `--peers`; none: they were not named. */
  readonly members: readonly string[];
  readonly joins: readonly JoinSource[];
  /** Of addresses that name none. */
  readonly port: number;
}

export interface Place {
  readonly listen: Address;
  readonly address: string;
}

/** @throws KeyvalError KV_USAGE when they do not follow */
export function placeOf(options: PlaceOptions, machine: readonly string[] = addressesOfMachine()): Place {
  if (options.members.length === 0 && options.joins.length > 0) return placeOfJoining(options, machine);
  const listen = listenAddress(options, machine);
  return { listen, address: ownAddress(options, listen) };
}

/** @throws KeyvalError KV_USAGE */
export function addressOf(option: string, text: string, port: number): Address {
  const address = parseAddress(text, port);
  if (address !== null) return address;
  throw usage(`--${option}: '${withoutSecret(text)}' is no address; write host, host:port or [v6]:port`);
}

function usage(message: string): KeyvalError {
  return new KeyvalError('KV_USAGE', message);
}

function addressesOfMachine(): readonly string[] {
  const cards = Object.values(networkInterfaces()).flatMap((entries) => entries ?? []);
  return cards.map(({ address }) => address);
}

// ── with --peers, or alone ──

function listenAddress({ listen, members, port }: PlaceOptions, machine: readonly string[]): Address {
  if (listen !== undefined) return addressOf('listen', listen, port);
  if (members.length === 0) return { host: '127.0.0.1', port };
  const isOwn = (host: string): boolean => isLoopback(host) || machine.includes(host);
  const own = members.filter((member) => isOwn(addressOf('peers', member, port).host));
  if (own.length === 1) return addressOf('peers', own[0] as string, port);
  const peers = members.join(',');
  if (own.length === 0) {
    throw usage(
      `none of --peers ${peers} is an address of this machine; say which one it is: --listen ADDRESS --advertise ${members[0]}`,
    );
  }
  throw usage(
    `several of --peers are addresses of this machine; say which one this node is: --peers ${peers} --listen ${own[0]}`,
  );
}

function ownAddress({ advertise, members, port }: PlaceOptions, listen: Address): string {
  const address = formatAddress(advertise === undefined ? listen : addressOf('advertise', advertise, port));
  if (members.length > 0 && advertise === undefined && isWildcard(listen.host)) {
    throw usage(
      `--listen ${listen.host} is no address that others could dial; say which of --peers this node is: --listen ${listen.host} --advertise ${members[0]}`,
    );
  }
  if (members.length > 0 && !members.includes(address)) {
    const option = advertise === undefined ? 'listen' : 'advertise';
    throw usage(`--${option} ${address} is not among --peers ${members.join(',')}; list all nodes, this one included`);
  }
  return address;
}

// ── with --join alone ──

/** Whoever looks for nodes on this machine alone is found there; all others under what leads to this machine. */
function placeOfJoining(options: PlaceOptions, machine: readonly string[]): Place {
  const { joins, port } = options;
  const advertise = options.advertise === undefined ? null : addressOf('advertise', options.advertise, port);
  const isLocal = joins.every((source) => source.kind === 'address' && isLoopback(source.address.host));
  const usual = isLocal ? { host: '127.0.0.1', port } : null;
  const listen =
    options.listen === undefined
      ? (usual ?? listenFor(advertise ?? { host: outwardHost(machine), port }, machine))
      : addressOf('listen', options.listen, port);
  const own = advertise ?? (isWildcard(listen.host) ? { host: outwardHost(machine), port: listen.port } : listen);
  if (own.port === 0 && own !== listen) {
    throw usage(
      `--port 0 with --join: say by which address and port the others reach this node: --advertise HOST:PORT`,
    );
  }
  return { listen, address: formatAddress(own) };
}

/** A name, or an address that something else hands on to this machine: then it listens on all there are. */
function listenFor(own: Address, machine: readonly string[]): Address {
  if (machine.includes(own.host) || isLoopback(own.host)) return own;
  return { host: machine.some((address) => address.includes(':')) ? '::' : '0.0.0.0', port: own.port };
}

/** Addresses that every machine gives itself lead nowhere from others. */
function outwardHost(machine: readonly string[]): string {
  const outward = machine.filter((host) => !isLoopback(host) && !/^(?:169\.254\.|fe[89ab].:)/i.test(host));
  const v4 = outward.filter((host) => !host.includes(':'));
  const found = v4.length > 0 ? v4 : outward;
  if (found.length === 1) return found[0] as string;
  const which = found.length === 0 ? 'no address that others could dial' : `several addresses, ${found.join(' and ')}`;
  throw usage(
    `this machine has ${which}; say by which the others reach this node: --advertise ${found[0] ?? 'ADDRESS'}`,
  );
}
