/**
 * IPv4 UDP multicast for peer discovery. It uses three kinds of socket: one receives the group's datagrams on all
 * interfaces, one per interface sends queries, and one sends replies. A query therefore goes out on every network, and
 * a reply has a source address that the querying node can reach.
 */
import { createSocket, type Socket } from 'node:dgram';
import { networkInterfaces } from 'node:os';
import type { Address, Multicast, MulticastGroup } from '../../base/ports.ts';

type Heard = (datagram: Uint8Array, from: Address) => void;

/**
 * Creates the multicast transport for a node that listens on `host`. If `host` is a specific IPv4 address, only that
 * interface is used.
 */
export function multicastOf(host: string): Multicast {
  return { open: (group, heard) => Group.open(group, interfacesFor(host), heard) };
}

function interfacesFor(host: string): readonly string[] {
  if (/^[\d.]+$/.test(host) && host !== '0.0.0.0') return [host];
  const cards = Object.values(networkInterfaces()).flatMap((entries) => entries ?? []);
  return cards.filter(({ family, internal }) => family === 'IPv4' && !internal).map(({ address }) => address);
}

/**
 * Joins a multicast group on one interface. EADDRINUSE is ignored: it occurs when the interface has already joined
 * through another of its addresses.
 */
function joinGroup(socket: Socket, group: string, interfaceAddress: string): void {
  try {
    socket.addMembership(group, interfaceAddress);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EADDRINUSE') throw error;
  }
}

class Group implements MulticastGroup {
  readonly #group: Address;
  readonly #sockets: Socket[] = [];
  #askers: readonly Socket[] = [];
  #answerer: Socket | null = null;

  private constructor(group: Address) {
    this.#group = group;
  }

  static async open(address: Address, interfaces: readonly string[], heard: Heard): Promise<Group> {
    if (interfaces.length === 0) throw new Error('this machine has no IPv4 address for multicast');
    const group = new Group(address);
    try {
      // Other nodes on this machine share the group's port. Windows cannot bind to a multicast address.
      const host = process.platform === 'win32' ? '0.0.0.0' : address.host;
      const ears = await group.#bound({ host, port: address.port }, heard);
      for (const one of interfaces) joinGroup(ears, address.host, one);
      group.#askers = await Promise.all(interfaces.map((one) => group.#asker(one, heard)));
      group.#answerer = await group.#bound({ host: '0.0.0.0', port: 0 }, () => undefined);
      group.#answerer.setTTL(1);
      return group;
    } catch (error) {
      group.close();
      throw error;
    }
  }

  async #asker(host: string, heard: Heard): Promise<Socket> {
    const socket = await this.#bound({ host, port: 0 }, heard);
    socket.setMulticastInterface(host);
    socket.setMulticastTTL(1);
    return socket;
  }

  #bound({ host, port }: Address, heard: Heard): Promise<Socket> {
    const socket = createSocket({ type: 'udp4', reuseAddr: port !== 0 });
    this.#sockets.push(socket);
    socket.unref();
    socket.on('message', (bytes, from) => heard(new Uint8Array(bytes), { host: from.address, port: from.port }));
    return new Promise((resolve, reject) => {
      socket.once('error', reject);
      socket.bind({ address: host, port }, () => {
        socket.off('error', reject);
        socket.on('error', () => undefined); // A lost datagram is harmless, because queries are repeated.
        resolve(socket);
      });
    });
  }

  async ask(datagram: Uint8Array): Promise<void> {
    const { host, port } = this.#group;
    const sent = this.#askers.map(
      (socket) =>
        new Promise<void>((resolve, reject) => {
          socket.send(datagram, port, host, (error) => (error === null ? resolve() : reject(error)));
        }),
    );
    await Promise.any(sent).catch((error: AggregateError) => {
      throw error.errors[0];
    });
  }

  answer(datagram: Uint8Array, { host, port }: Address): void {
    this.#answerer?.send(datagram, port, host, () => undefined);
  }

  close(): void {
    for (const socket of this.#sockets.splice(0)) socket.close();
    this.#askers = [];
    this.#answerer = null;
  }
}
