/**
 * IPv4 UDP multicast for peer discovery. It uses three kinds of socket: one receives the group's datagrams on all
 * interfaces, one per interface sends queries, and one sends replies. A query therefore goes out on every network, and
 * a reply has a source address that the querying node can reach.
 */
import { createSocket, type Socket } from 'node:dgram';
import { networkInterfaces } from 'node:os';
import type { Address, Multicast, MulticastGroup } from '../../base/ports.ts';

type OnDatagram = (datagram: Uint8Array, from: Address) => void;

/**
 * Creates the multicast transport for a node that listens on `host`. If `host` is a specific IPv4 address, only that
 * interface is used.
 */
export function multicastOf(host: string): Multicast {
  return { open: (group, onDatagram) => Group.open(group, interfacesFor(host), onDatagram) };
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
  #querySockets: readonly Socket[] = [];
  #replySocket: Socket | null = null;

  private constructor(group: Address) {
    this.#group = group;
  }

  static async open(address: Address, interfaces: readonly string[], onDatagram: OnDatagram): Promise<Group> {
    if (interfaces.length === 0) throw new Error('this machine has no IPv4 address for multicast');
    const group = new Group(address);
    try {
      // Other nodes on this machine share the group's port. Windows cannot bind to a multicast address.
      const host = process.platform === 'win32' ? '0.0.0.0' : address.host;
      const receiver = await group.#bind({ host, port: address.port }, onDatagram);
      for (const one of interfaces) joinGroup(receiver, address.host, one);
      group.#querySockets = await Promise.all(interfaces.map((one) => group.#openQuerySocket(one, onDatagram)));
      group.#replySocket = await group.#bind({ host: '0.0.0.0', port: 0 }, () => undefined);
      group.#replySocket.setTTL(1);
      return group;
    } catch (error) {
      group.close();
      throw error;
    }
  }

  async #openQuerySocket(host: string, onDatagram: OnDatagram): Promise<Socket> {
    const socket = await this.#bind({ host, port: 0 }, onDatagram);
    socket.setMulticastInterface(host);
    socket.setMulticastTTL(1);
    return socket;
  }

  #bind({ host, port }: Address, onDatagram: OnDatagram): Promise<Socket> {
    const socket = createSocket({ type: 'udp4', reuseAddr: port !== 0 });
    this.#sockets.push(socket);
    socket.unref();
    socket.on('message', (bytes, from) => onDatagram(new Uint8Array(bytes), { host: from.address, port: from.port }));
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
    const sent = this.#querySockets.map(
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
    this.#replySocket?.send(datagram, port, host, () => undefined);
  }

  close(): void {
    for (const socket of this.#sockets.splice(0)) socket.close();
    this.#querySockets = [];
    this.#replySocket = null;
  }
}
