/** Which addresses the internet does not route: all that a member without a secret talks to (V4). */

/** Loopback, RFC 1918, link-local, and the shared range of RFC 6598, which overlay networks use. */
const PRIVATE_V4 =
  /^(?:(?:10|127)\.\d+|192\.168|169\.254|172\.(?:1[6-9]|2\d|3[01])|100\.(?:6[4-9]|[7-9]\d|1[01]\d|12[0-7]))\.\d+\.\d+$/;
/** Loopback, unique local, link-local. */
const PRIVATE_V6 = /^(?:::1$|f[cd][\da-f]{2}:|fe[89ab][\da-f]:)/i;

/** Of `host:port`, with brackets or without; IPv4 within IPv6 as IPv4. */
export function hostOf(address: string): string {
  return address.slice(0, address.lastIndexOf(':')).replace(/^\[?::ffff:(?=\d+\.)|^\[|\]$/gi, '');
}

export function isPrivateAddress(address: string): boolean {
  const host = hostOf(address);
  return PRIVATE_V4.test(host) || PRIVATE_V6.test(host);
}
