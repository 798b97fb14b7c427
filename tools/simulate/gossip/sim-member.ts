/**
 * One process of a simulated gossip member, from its start to its exit. It runs the real gossip protocol on a simulated
 * clock and network, with string values.
 */
import type { Channel, ChannelHandler, LogLevel } from '../../../src/base/ports.ts';
import { Gossip } from '../../../src/gossip/core/gossip.ts';
import { DATAGRAM_BYTES_MAX, QUORUM_TIMEOUT_MS } from '../../../src/gossip/core/limits.ts';
import type { Change, Cipher, GossipListener, GossipPorts, MemberInfo } from '../../../src/gossip/core/ports.ts';
import { MachineClock } from '../../../src/testing/world/sim-clock.ts';
import { SimProcess } from '../../../src/testing/world/sim-process.ts';
import { simCrypto } from '../../../src/testing/world/sim-random.ts';
import type { World } from '../../../src/testing/world/world.ts';
import { hostOf, type LossyNetwork } from './lossy-network.ts';

export interface MemberOptions {
  readonly name: string;
  readonly host: string;
  readonly cluster: string;
  readonly secret: string | null;
  readonly acceptSecret?: string;
  /** The addresses or DNS names (`Surroundings.names`) through which the member joins. */
  readonly join: readonly string[];
  /** The addresses that the member advertises. The default is its real address. */
  readonly addresses?: readonly string[];
  readonly clockOffsetMs?: number;
  readonly clockRate?: number;
  /**
   * Makes this member generate the same random numbers as the given one, like a virtual machine that is restored from a
   * snapshot.
   */
  readonly cloneOf?: SimMember;
}

/** An observer that is notified of every member's gossip events, such as a changed key or a suspected peer. */
export interface Watcher {
  changed?(at: SimMember, change: Change): void;
  memberChanged?(at: SimMember, member: MemberInfo): void;
  suspected?(at: SimMember, member: MemberInfo): void;
  nameShared?(at: SimMember, other: MemberInfo, keepsName: boolean): void;
}

export interface Surroundings {
  readonly world: World;
  readonly network: LossyNetwork;
  readonly cipher: Cipher;
  /** The simulated DNS, which maps names to addresses. */
  readonly names: ReadonlyMap<string, readonly string[]>;
  readonly watchers: ReadonlySet<Watcher>;
}

const PORT = 8000;
const encoder = new TextEncoder();
const decoder = new TextDecoder();

export function textOf(change: Change | undefined): string | undefined {
  return change?.value ? decoder.decode(change.value) : undefined;
}

function bytesOf(text: string | null): Uint8Array | null {
  return text === null ? null : encoder.encode(text);
}

export class SimMember {
  readonly options: MemberOptions;
  readonly name: string;
  readonly host: string;
  readonly address: string;
  readonly machine: MachineClock;
  readonly process: SimProcess;
  readonly gossip: Gossip;
  readonly incarnation: string;
  /** The logged warnings and errors, each as the event name followed by its fields in JSON. */
  readonly warnings: string[] = [];
  /** The member's traffic, excluding IP, UDP and TCP headers. */
  readonly traffic = { datagramsSent: 0, datagramBytesSent: 0, connectionsOpened: 0, streamBytesReceived: 0 };
  /** The address from which this member most recently received data. */
  lastHeard = '';
  readonly #surroundings: Surroundings;

  constructor(surroundings: Surroundings, number: number, options: MemberOptions) {
    const { world, network } = surroundings;
    const { name, host, cluster } = options;
    this.#surroundings = surroundings;
    this.options = options;
    this.name = name;
    this.host = host;
    this.address = `${host}:${PORT}`;
    this.machine = new MachineClock(world, options.clockRate ?? 1, options.clockOffsetMs ?? 0);
    const running = {
      name: options.cloneOf?.process.name ?? `${name}#${number}`,
      host,
      machine: this.machine,
      timersLateMs: 1,
    };
    this.process = new SimProcess(world, network, number, running);
    const settings = {
      name,
      cluster,
      secret: bytesOf(options.secret),
      acceptSecret: bytesOf(options.acceptSecret ?? null) ?? undefined,
      addresses: options.addresses ?? [this.address],
    };
    this.gossip = new Gossip(settings, this.#ports(), this.#listener());
    this.incarnation = (this.gossip.members()[0] as MemberInfo).incarnation;
    network.machineUp(host);
    network.listen(this.address, this.process, (channel) => this.#counted(channel, this.gossip.accept(channel)));
    network.bind(this.address, this.process, ({ bytes, from }) => {
      this.lastHeard = from;
      this.gossip.received(bytes, from);
    });
    for (const source of options.join) this.gossip.join(source);
  }

  get(key: string): string | undefined {
    return textOf(this.gossip.get(key));
  }

  set(key: string, value: string | null): void {
    this.gossip.set(key, bytesOf(value));
  }

  async quorumGet(key: string, n: number, r: number): Promise<string | undefined> {
    return textOf(await this.gossip.quorumGet(key, { n, needed: r, timeoutMs: QUORUM_TIMEOUT_MS }));
  }

  quorumSet(key: string, value: string | null, n: number, w: number): Promise<void> {
    return this.gossip.quorumSet(key, bytesOf(value), { n, needed: w, timeoutMs: QUORUM_TIMEOUT_MS });
  }

  /** Returns this member's view of the status of `other`, such as alive, suspect or dead. */
  stateOf(other: SimMember): MemberInfo['state'] | undefined {
    return this.gossip.members().find(({ incarnation }) => incarnation === other.incarnation)?.state;
  }

  get lastHeardHost(): string {
    return hostOf(this.lastHeard);
  }

  // ---- faults that can be injected into this member's process

  /** Kills the process. If `silently` is true, its machine loses power too, so connection attempts time out. */
  kill(silently = false): void {
    this.process.crash(silently);
  }

  async end(): Promise<void> {
    await this.gossip.end();
    this.kill();
  }

  /** Pauses the process. When it resumes, its timers fire before its sockets are read. */
  pause(forMs: number): void {
    this.process.pause();
    this.#surroundings.world.schedule(null, forMs, () => this.process.resume(true));
  }

  /** Makes the process alternate between stalling and running, for random times. Returns a function that ends this. */
  slowDown(stallMsMax: number, runMsMax: number): () => void {
    const { world } = this.#surroundings;
    const random = world.random(`stalls of ${this.process.name} from ${world.nowMs}`);
    const stall = (): void => {
      const forMs = random.float() * stallMsMax;
      this.pause(forMs);
      next = world.schedule(null, forMs + random.float() * runMsMax, stall);
    };
    let next = world.schedule(null, random.float() * runMsMax, stall);
    return () => next.cancel();
  }

  // ---- the I/O interfaces and event listener that the gossip protocol calls

  #ports(): GossipPorts {
    const { clock, timers, random, transport } = this.process;
    return {
      clock,
      timers,
      random,
      crypto: simCrypto,
      cipher: this.#surroundings.cipher,
      log: { write: (level, event, fields) => this.#log(level, event, fields) },
      transport: {
        connect: (address, handlerOf, timeoutMs) => {
          this.traffic.connectionsOpened += 1;
          return transport.connect(address, (channel) => this.#counted(channel, handlerOf(channel)), timeoutMs);
        },
      },
      send: (bytes, to) => this.#send(bytes, to),
      resolve: (source) => {
        const found = source.includes(':') ? [source] : this.#surroundings.names.get(source);
        return found === undefined ? Promise.reject(new Error(`ENOTFOUND ${source}`)) : Promise.resolve(found);
      },
    };
  }

  #send(bytes: Uint8Array, to: string): void {
    const { world, network } = this.#surroundings;
    if (this.process.state === 'dead') return;
    if (bytes.length > DATAGRAM_BYTES_MAX) world.fail('V2 datagram size', `${this.name} sent ${bytes.length} bytes`);
    this.traffic.datagramsSent += 1;
    this.traffic.datagramBytesSent += bytes.length;
    network.send({ bytes, from: this.address, to });
  }

  #counted(channel: Channel, handler: ChannelHandler): ChannelHandler {
    return {
      received: (chunk) => {
        this.lastHeard = channel.remoteAddress;
        this.traffic.streamBytesReceived += chunk.length;
        handler.received(chunk);
      },
      drained: () => handler.drained(),
      ended: (error) => handler.ended(error),
      ...(handler.finished && { finished: () => handler.finished?.() }),
    };
  }

  #log(level: LogLevel, event: string, fields: object): void {
    const { trace } = this.#surroundings.world;
    const isWarning = level !== 'debug' && level !== 'info';
    if (!isWarning && !trace.wanted) return;
    const line = `${event} ${JSON.stringify(fields)}`;
    trace.line(this.process.name, line);
    if (isWarning) this.warnings.push(line);
  }

  #listener(): GossipListener {
    const { watchers } = this.#surroundings;
    const { trace } = this.#surroundings.world;
    const who = this.process.name;
    return {
      changed: (change) => {
        if (trace.wanted)
          trace.line(who, `${change.key} = ${textOf(change)?.slice(0, 12)} by ${change.origin} at ${change.timeMs}`);
        for (const watcher of watchers) watcher.changed?.(this, change);
      },
      memberChanged: (member) => {
        if (trace.wanted) trace.line(who, `${member.name} (${member.incarnation}) is ${member.state}`);
        for (const watcher of watchers) watcher.memberChanged?.(this, member);
      },
      suspected: (member) => {
        if (trace.wanted) trace.line(who, `suspects ${member.name}`);
        for (const watcher of watchers) watcher.suspected?.(this, member);
      },
      nameShared: (other, keepsName) => {
        for (const watcher of watchers) watcher.nameShared?.(this, other, keepsName);
      },
    };
  }
}
