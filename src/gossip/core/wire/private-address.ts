/**
 * Recognizes IP addresses that are not routed on the internet. A gossip member without a secret communicates only with
 * these addresses (V4), and a standalone vine by default only with the loopback addresses among them.
 */
import { isLoopback } from '../../../base/address.ts';

/** Tells the user of a standalone vine how to reach other machines. */
export const NETWORK_ADVICE: string =
  'give all members the same secret in KEYVAL_VINE_SECRET or Vine({ secret }), or pass Vine({ insecure: true }) on a trusted private network';

/**
 * Matches IPv4 loopback, private (RFC 1918) and link-local addresses, and the RFC 6598 range used by overlay networks.
 */
const PRIVATE_V4 =
  /^(?:(?:10|127)\.\d+|192\.168|169\.254|172\.(?:1[6-9]|2\d|3[01])|100\.(?:6[4-9]|[7-9]\d|1[01]\d|12[0-7]))\.\d+\.\d+$/;
/** Matches IPv6 loopback, unique local and link-local addresses. */
const PRIVATE_V6 = /^(?:::1$|f[cd][\da-f]{2}:|fe[89ab][\da-f]:)/i;

/**
 * Returns the host of a `host:port` address without brackets. An IPv4-mapped IPv6 address is returned as plain IPv4.
 */
export function hostOf(address: string): string {
  return address.slice(0, address.lastIndexOf(':')).replace(/^\[?::ffff:(?=\d+\.)|^\[|\]$/gi, '');
}

export function isPrivateAddress(address: string): boolean {
  const host = hostOf(address);
  return PRIVATE_V4.test(host) || PRIVATE_V6.test(host);
}

export function isLoopbackAddress(address: string): boolean {
  return isLoopback(hostOf(address));
}

/** Describes the addresses with which a member without a secret communicates, and the way to reach others. */
export function addressRuleText(isLoopbackOnly = false): string {
  return isLoopbackOnly
    ? `only loopback addresses are heard; ${NETWORK_ADVICE}`
    : 'only private and loopback addresses are heard';
}
