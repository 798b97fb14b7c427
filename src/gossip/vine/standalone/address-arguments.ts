/**
 * Parses the arguments of `listen` and `join`: a port, a host, `host:port`, an options object and a callback, in any
 * order. Invalid arguments throw KV_USAGE.
 */
import { parseAddress } from '../../../base/address.ts';
import { JOIN_RULE, type JoinSource, parseJoinSource } from '../../../base/join-source.ts';
import { anything, describeValue, OptionTable, text } from '../../../base/option-table.ts';
import { usage } from '../../../errors.ts';
import { checked, requireInteger } from '../call-options.ts';

const PORT_MAX = 65_535;

/** The object form of the address passed to `listen` or `join`. */
export interface PlaceOptions {
  /** The port for both UDP and TCP. Default: any free port for `listen`, and the vine's own port for `join`. */
  readonly port?: number | string | undefined;
  /** An IP address or host name. Default: all interfaces for `listen`, and this machine for `join`. */
  readonly host?: string | undefined;
  /** An alias of `host`. */
  readonly address?: string | undefined;
}

/** An argument of `listen` or `join`: a port, a host, `host:port`, a `{ host, port }` object or a callback. */
export type PlaceArgument = number | string | PlaceOptions | (() => unknown) | undefined;

export interface ParsedAddresses {
  readonly hosts: readonly string[];
  readonly port: number | undefined;
  readonly callback: (() => unknown) | undefined;
}

type Method = 'listen' | 'join';

function partsOf(method: Method, given: unknown): unknown[] {
  if (typeof given !== 'object' || given === null) return [isDigits(given) ? Number(given) : given];
  const table = new OptionTable<PlaceOptions>(method, { port: anything, host: text, address: text });
  const { port, host, address } = checked<PlaceOptions>(table, given);
  return [port === undefined ? port : portOf(method, isDigits(port) ? Number(port) : (port as number)), host, address];
}

function isDigits(given: unknown): boolean {
  return typeof given === 'string' && /^\s*\d+\s*$/.test(given);
}

function portOf(method: Method, port: number): number {
  return requireInteger(`${method}: port`, port, method === 'listen' ? 0 : 1, PORT_MAX);
}

function parseArguments(method: Method, given: readonly unknown[]): ParsedAddresses {
  const hosts: string[] = [];
  let port: number | undefined;
  let callback: ParsedAddresses['callback'];
  for (const part of given.flat().flatMap((one) => partsOf(method, one))) {
    if (typeof part === 'string') hosts.push(part);
    else if (typeof part === 'number' && port === undefined) port = portOf(method, part);
    else if (typeof part === 'function' && callback === undefined) callback = part as () => unknown;
    else if (part !== undefined)
      throw usage(
        `${method}: unexpected argument ${describeValue(part)}; expected a host, at most one port and at most one callback`,
      );
  }
  return { hosts, port, callback };
}

/**
 * Parses the arguments of `listen`. The returned host is null for all interfaces, and the port is 0 for any free port.
 */
export function parseListenArguments(given: readonly unknown[]): {
  host: string | null;
  port: number;
  callback: ParsedAddresses['callback'];
} {
  const { hosts, port, callback } = parseArguments(
    'listen',
    given.map((one) => (typeof one === 'string' ? one.replace(/^:(?=\d+$)/, '') : one)),
  );
  const [host] = hosts;
  if (host === undefined) return { host: null, port: port ?? 0, callback };
  const address = hosts.length === 1 ? parseAddress(host, port ?? 0) : null;
  if (address === null)
    throw usage(
      `listen: expected a single host, host:port or [IPv6]:port, got ${hosts.map(describeValue).join(' and ')}`,
    );
  if (port !== undefined && port !== address.port)
    throw usage(`listen: the port in ${describeValue(host)} conflicts with the port argument ${port}`);
  return { ...address, callback };
}

export function parseJoinArguments(given: readonly unknown[]): ParsedAddresses {
  const addresses = parseArguments('join', given);
  // An empty list of hosts is valid and joins nothing, because the first member of a group has no seeds.
  if (addresses.hosts.length === 0 && given.some((one) => Array.isArray(one) && one.length === 0))
    return { ...addresses, port: undefined };
  if (addresses.hosts.length === 0 && addresses.port === undefined)
    throw usage(`join: no address given; expected a port, or ${JOIN_RULE}`);
  return addresses;
}

export function joinSourceOf(host: string, port?: number): JoinSource {
  const source = parseJoinSource(host, port);
  if (source === null) throw usage(`join: invalid address ${describeValue(host)}; expected ${JOIN_RULE}`);
  return source;
}
