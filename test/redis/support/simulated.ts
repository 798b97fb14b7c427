/** Runs Redis gateways on a simulated cluster, in virtual time. */
import { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import type { Channel } from '../../../src/base/ports.ts';
import { Turn } from '../../../src/base/turn.ts';
import { Client } from '../../../src/client/client.ts';
import { clientSettings } from '../../../src/client/input/options.ts';
import { Flows } from '../../../src/client/locks/flows.ts';
import { Clients, type OpenClient } from '../../../src/gateway/clients.ts';
import { partitionOf } from '../../../src/gateway/local-reads.ts';
import { RedisGateway, type RedisSettings } from '../../../src/redis/gateway.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import type { SimEnd } from '../../../src/testing/world/sim-connection.ts';
import type { SimProcess } from '../../../src/testing/world/sim-process.ts';
import { simCrypto } from '../../../src/testing/world/sim-random.ts';
import { RespClient, type Value } from '../../../tools/resp-client.ts';
import { nodeOf } from '../../node/support/coordination.ts';
import type { StoredCluster } from '../../node/support/stored-cluster.ts';
import { engine } from '../lua/support/scripts.ts';

const PORT = 6379;
let lastId = 0;

/** A node's gateway. Its internal clients have a machine of their own, so that faults can affect them alone. */
export class SimGateway {
  readonly gateway: RedisGateway;
  readonly #cluster: StoredCluster;
  readonly #seat: Seat;
  readonly #process: SimProcess;
  /** Returns how long the network holds back a write of the internal clients, after breaking its connection. */
  #delayOf: (end: SimEnd, text: string) => number = () => 0;

  constructor(c: StoredCluster, seat: Seat = c.backups[0], settings: Partial<RedisSettings> = {}) {
    this.#cluster = c;
    this.#seat = seat;
    this.#process = c.sim.addBystander(`gateway of ${seat.process?.name}`);
    const node = nodeOf(seat);
    const all = { crossSlot: 'reject', order: undefined, allowsFlush: false, ...settings } as const;
    const gateway = new RedisGateway(node, all, new Clients(node.context, this.#openClient));
    this.gateway = gateway;
    // A simulation never yields to the event loop, so it could not load the engine itself.
    gateway.scripts.engine = engine;
    gateway.scripts.loadEngine = async () => engine;
    c.sim.network.listen(`${seat.host}:${PORT}`, seat.process as SimProcess, (channel) =>
      gateway.accept(Object.assign(channel, { remoteAddress: '127.0.0.1:1' })),
    );
  }

  readonly #openClient: OpenClient = (options, owner) => {
    const { timers, clock, random } = this.#process;
    const turn = new Turn((run) => timers.atTurnEnd(run), { soon: (run) => timers.soon(run), busyAt: 4 });
    const flows = new Flows(random);
    if (owner !== null) flows.owner.set(owner);
    const transport: SimProcess['transport'] = {
      connect: (address, handlerOf, timeoutMs) =>
        this.#process.transport.connect(address, (end) => handlerOf(this.#intercepted(end as SimEnd)), timeoutMs),
    };
    const settings = { ...clientSettings([this.#seat.address], options, 'gateway'), isInternal: true };
    return new Client(settings, { timers, clock, random, transport, crypto: simCrypto, turn }, { flows });
  };

  #intercepted(end: SimEnd): Channel {
    const { network } = this.#cluster.sim;
    const write = end.write.bind(end);
    end.write = (bytes) => {
      const delayMs = this.#delayOf(end, Buffer.from(bytes).toString('latin1'));
      network.delayOf = (writer) => (writer === end ? delayMs : 0);
      return write(bytes);
    };
    return end;
  }

  /** Calls `action` just before the gateway next sends `text`. A number that it returns delays those bytes. */
  beforeSending(text: string, action: (end: SimEnd) => number): void {
    this.#delayOf = (end, written) => {
      if (!written.includes(text)) return 0;
      this.#delayOf = () => 0;
      return action(end);
    };
  }

  /** Runs `work` while the gateway's next commit is on its way to the primary. */
  duringCommit(work: () => Promise<unknown>): Promise<unknown> {
    return new Promise((resolve) =>
      this.beforeSending('ATOM', () => {
        resolve(work().finally(this.cutOff()));
        return 0;
      }),
    );
  }

  /** Holds back what the gateway sends to these nodes, or what it receives from them, until the result is called. */
  cutOff(seats: readonly Seat[] = this.#cluster.seats, direction: 'requests' | 'replies' = 'requests'): () => void {
    const set = (to: 'cut' | 'heal'): void => {
      for (const { host } of seats) {
        if (direction === 'requests') this.#cluster.sim.network[to](this.#process.host, host);
        else this.#cluster.sim.network[to](host, this.#process.host);
      }
    };
    set('cut');
    return () => set('heal');
  }

  /** Makes the network deliver the next write with `text` after `delayMs`, and disconnects the gateway meanwhile. */
  deliverLate(text: string, delayMs: number): { reconnect(): void; arrived: Promise<void> } {
    const { sim, seats } = this.#cluster;
    const { promise, resolve } = Promise.withResolvers<void>();
    const refuse = (refuses: boolean): void => {
      for (const { host } of seats) sim.network.refuse(host, refuses);
    };
    this.beforeSending(text, (end) => {
      const deliver = end.deliver.bind(end);
      end.deliver = (chunk) => {
        if (end.other?.open && Buffer.from(chunk).includes(text)) resolve();
        return deliver(chunk);
      };
      refuse(true);
      sim.world.schedule(null, 0, () => seats.map(({ host }) => sim.network.reset(this.#process.host, host)));
      return delayMs;
    });
    return { reconnect: () => refuse(false), arrived: promise };
  }

  /** Kills the gateway's node together with its internal clients. */
  kill(): void {
    this.#process.crash(false);
    this.#cluster.kill([this.#seat]);
  }

  /** `onOpened` receives the client's end of the connection. */
  async connect(onOpened?: (channel: Channel) => void): Promise<RespClient> {
    const socket = new EventEmitter();
    const channel = await this.#cluster.sim.addBystander(`redis${++lastId}`).transport.connect(
      { host: this.#seat.host, port: PORT },
      () => ({
        received: (chunk) => void socket.emit('data', Buffer.from(chunk).toString('latin1')),
        drained: () => undefined,
        ended: () => void socket.emit('close'),
      }),
      1000,
    );
    onOpened?.(channel);
    const write = (text: string): boolean => channel.write(Buffer.from(text, 'latin1'));
    const destroy = (): void => channel.destroy();
    return new RespClient(Object.assign(socket, { write, destroy, setEncoding: () => socket }) as unknown as Socket);
  }
}

/** Returns a key that starts with `prefix` and whose primary is the given node. */
export function keyAt(seat: Seat, prefix: string): string {
  const node = nodeOf(seat);
  const keys = Array.from({ length: 100 }, (_, index) => `${prefix}:${index}:${index * 37}`);
  return keys.find((key) => node.context.primaries[partitionOf(node, Buffer.from(key))]) as string;
}

/** Reduces each error reply to its code. */
export function codesOf(replies: readonly unknown[]): Value[] {
  return replies.map((reply) => (typeof reply === 'string' ? reply.replace(/^(-\w+) .*/s, '$1') : (reply as Value)));
}
