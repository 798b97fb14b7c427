/**
 * Parses the values of `--join`, which specify how a node discovers other nodes: an address, `dns:NAME[:PORT]`,
 * `srv:NAME` or `multicast[:GROUP[:PORT]]`. The prefixes are case-insensitive.
 */
import { DEFAULT_PORT, formatAddress, parseAddress } from './address.ts';
import type { Address } from './ports.ts';

export type JoinSource =
  | { readonly kind: 'address'; readonly text: string; readonly address: Address }
  /** Contacts every IP address that the DNS name resolves to, on this port. */
  | { readonly kind: 'dns'; readonly text: string; readonly name: string; readonly port: number }
  /** Contacts the hosts and ports in the name's SRV records. */
  | { readonly kind: 'srv'; readonly text: string; readonly name: string }
  /** Contacts the nodes that reply to a query sent to the multicast group. */
  | { readonly kind: 'multicast'; readonly text: string; readonly group: Address };

export const JOIN_RULE = 'host, host:port, [v6]:port, dns:NAME, srv:NAME or multicast[:GROUP:PORT]';

/** The default multicast group, from the administratively scoped range for local use (RFC 2365). */
const MULTICAST_GROUP = '239.255.62.34';
const NAME_MAX = 253;
const LABEL = '[A-Za-z0-9_](?:[A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?';
const NAME_PATTERN = new RegExp(`^${LABEL}(?:\\.${LABEL})*\\.?$`);

/**
 * Parses one `--join` value. Returns null if it is invalid. A missing port defaults to `port`, except that a multicast
 * group always defaults to DEFAULT_PORT.
 */
export function parseJoinSource(given: string, port: number = DEFAULT_PORT): JoinSource | null {
  const text = given.trim();
  if (/^multicast$/i.test(text)) return multicastSource(MULTICAST_GROUP);
  const [, word = '', rest = ''] = /^(dns|srv|multicast):(.*)$/i.exec(text) ?? [];
  if (word === '') return addressSource(text, port);
  if (word.toLowerCase() === 'multicast') return multicastSource(rest);
  const [, name = '', digits] = /^([^:]*)(?::(\d{1,5}))?$/.exec(rest) ?? [];
  if (!isName(name)) return null;
  if (word.toLowerCase() === 'srv') return digits === undefined ? { kind: 'srv', text: `srv:${name}`, name } : null;
  const own = digits === undefined ? port : Number(digits);
  return own > 0 && own <= 65_535 ? { kind: 'dns', text: `dns:${name}:${own}`, name, port: own } : null;
}

function addressSource(text: string, port: number): JoinSource | null {
  const address = parseAddress(text, port);
  return address === null || address.port === 0 ? null : { kind: 'address', text: formatAddress(address), address };
}

function multicastSource(text: string): JoinSource | null {
  const group = parseAddress(text);
  const first = Number(/^\d+(?=\.\d+\.\d+\.\d+$)/.exec(group?.host ?? '')?.[0]);
  if (group === null || group.port === 0 || !(first >= 224 && first < 240)) return null;
  return { kind: 'multicast', text: `multicast:${formatAddress(group)}`, group };
}

/** Returns true if `name` is a valid DNS name. A name of only digits is rejected, because it is probably a port. */
function isName(name: string): boolean {
  return name.length <= NAME_MAX && NAME_PATTERN.test(name) && !/^\d+$/.test(name);
}
