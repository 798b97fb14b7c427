/**
 * Parses the endpoints that a client connects to: `host:port` for TCP, or a `ws://` or `wss://` URL without
 * credentials.
 */
import { formatAddress, parseAddress } from './address.ts';
import type { Address } from './ports.ts';

const WEB_SOCKET_URL = /^(wss?):\/\/([^/?#%]+)([/?][^#\s]*)?$/i;

export function isWebSocketEndpoint(endpoint: string): boolean {
  return /^\s*wss?:\/\//i.test(endpoint);
}

/**
 * Returns the address to give to a `Transport`, or null if `endpoint` is invalid. A URL's default port is 80 or 443.
 */
export function parseEndpoint(endpoint: string): Address | null {
  if (!isWebSocketEndpoint(endpoint)) return parseAddress(endpoint);
  const [, anyCaseScheme = '', authority = '', target = ''] = WEB_SOCKET_URL.exec(endpoint.trim()) ?? [];
  const scheme = anyCaseScheme.toLowerCase();
  const address = parseAddress(authority, scheme === 'wss' ? 443 : 80);
  if (address === null) return null;
  const path = target.startsWith('/') ? target : `/${target}`;
  return { ...address, webSocketUrl: `${scheme}://${formatAddress(address)}${path}` };
}
