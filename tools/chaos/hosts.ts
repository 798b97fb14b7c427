/**
 * Assigns the addresses of a chaos run. Every participant has its own loopback address, so a proxy ("relay") can
 * identify the source of each connection. All listeners use the same port.
 *
 *     127.0.0.11 …   the nodes' listen and source addresses
 *     127.0.1.11 …   the nodes' proxies, which are the addresses that the nodes advertise
 *     127.0.2.11 …   the workload's clients
 *     127.0.3.11     the chaos tool itself, which is exempt from faults
 *     127.0.4.11     with --balancer, the load balancer in front of all nodes
 */
import { times } from './faults.ts';

const FIRST = 11;
export const TOOL_HOST: string = `127.0.3.${FIRST}`;
export const BALANCER_HOST: string = `127.0.4.${FIRST}`;

export interface NodeHosts {
  /** The host on which the node listens and from which it connects. */
  readonly host: string;
  /** The listen address, as `host:port`. */
  readonly listen: string;
  /** The address of the TCP proxy in front of the node. It is also the node's name in the cluster. */
  readonly address: string;
}

export interface Hosts {
  readonly nodes: readonly NodeHosts[];
  /** The addresses for nodes that join later. */
  readonly spares: readonly NodeHosts[];
  readonly clients: readonly string[];
}

export function hostsOf(nodes: number, clients: number, port: number, spares = 0): Hosts {
  const all = times(nodes + spares, (index) => ({
    host: `127.0.0.${FIRST + index}`,
    listen: `127.0.0.${FIRST + index}:${port}`,
    address: `127.0.1.${FIRST + index}:${port}`,
  }));
  return {
    nodes: all.slice(0, nodes),
    spares: all.slice(nodes),
    clients: times(clients, (index) => `127.0.2.${FIRST + index}`),
  };
}
