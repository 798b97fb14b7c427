/** Converts a node address from the command line to the form that the cluster map uses. */
import { formatAddress, parseAddress } from '../../base/address.ts';

/**
 * Returns `text` as `host:port`, with the default port if it has none, like `--peers` and `--advertise`.
 * Invalid text is returned unchanged, so that the error for an unknown member quotes it and lists the members.
 */
export function toMemberAddress(text: string): string {
  const address = parseAddress(text);
  return address === null ? text : formatAddress(address);
}
