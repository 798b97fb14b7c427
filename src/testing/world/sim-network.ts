/**
 * The simulated TCP network. It manages listeners, connection setup and the links between machines, and implements
 * network faults such as partitions, connection resets and machines that are powered off.
 */
import { formatAddress, parseAddress } from '../../base/address.ts';
import type { Address, Channel, ChannelHandler } from '../../base/ports.ts';
import type { Prng } from '../../base/prng.ts';
import { type ConnectionLimits, SimEnd, systemError } from './sim-connection.ts';
import { type LinkQuality, LOOPBACK, SimLink } from './sim-link.ts';
import type { SimProcess } from './sim-process.ts';
import type { World } from './world.ts';

export type Accept = (channel: Channel) => ChannelHandler;

export interface NetworkOptions extends ConnectionLimits {
  /**
   * The base quality of links between machines. Each link gets a random delay between one and two times the base delay.
   */
  readonly quality: LinkQuality;
}

/** The initial delay before an unanswered connection request (SYN) is retransmitted. It doubles with each attempt. */
const SYN_RETRY_MS = 1000;
const FIRST_PORT = 32_768;
/** The interval between TCP keep-alive probes, which the real transport enables in io/net/tcp-transport.ts. */
const KEEP_ALIVE_MS = 15_000;

/** The share of writes that break their connection during `delayBytes`. Nodes write far more often than clients. */
const DELAYED_WRITES = { ofClients: 0.2, ofNodes: 0.002 } as const;

interface Listener {
  readonly process: SimProcess;
  readonly accept: Accept;
}

interface Attempt {
  readonly from: SimProcess;
  readonly host: string;
  readonly address: string;
  readonly handlerOf: (channel: Channel) => ChannelHandler;
  readonly resolve: (channel: Channel) => void;
  readonly reject: (error: Error) => void;
  settled: boolean;
}

export class SimNetwork {
  readonly world: World;
  readonly counters = { connections: 0, refused: 0, resets: 0, timeouts: 0, delayed: 0 };
  #options: NetworkOptions;
  readonly #random: Prng;
  readonly #links: Map<string, SimLink> = new Map();
  readonly #listeners: Map<string, Listener> = new Map();
  readonly #balancers: Map<string, () => Address> = new Map();
  readonly #poweredOffHosts: Set<string> = new Set();
  /** The hosts that currently reject connections with ECONNREFUSED. */
  readonly #refusing: Set<string> = new Set();
  readonly #ends: Set<SimEnd> = new Set();
  /** The longest delay of each `delayBytes` fault that is active. */
  readonly #delaysMs: number[] = [];
  #lastPort = FIRST_PORT;

  constructor(world: World, options: NetworkOptions) {
    this.world = world;
    this.#options = options;
    this.#random = world.random('network');
    this.#scheduleKeepAlive();
  }

  /** Schedules periodic keep-alive probes, through which an idle endpoint detects that its peer has closed. */
  #scheduleKeepAlive(): void {
    this.world.schedule(null, KEEP_ALIVE_MS, () => {
      for (const end of [...this.#ends]) end.probe();
      this.#scheduleKeepAlive();
    });
  }

  link(from: string, to: string): SimLink {
    const name = `${from}>${to}`;
    let link = this.#links.get(name);
    if (link === undefined) {
      const random = this.world.random(`link ${name}`);
      const { quality } = this.#options;
      const worse = { ...quality, delayMs: quality.delayMs * (1 + random.float()) };
      link = new SimLink(from === to ? LOOPBACK : worse, random);
      this.#links.set(name, link);
    }
    return link;
  }

  /** Raises the bandwidth of all links and the size of all socket buffers to at least these values, from now on. */
  widen(bytesPerMs: number, roomBytes: number): void {
    const wider = (old: LinkQuality): LinkQuality => ({ ...old, bytesPerMs: Math.max(old.bytesPerMs, bytesPerMs) });
    const options = this.#options;
    this.#options = { ...options, quality: wider(options.quality), roomBytes: Math.max(options.roomBytes, roomBytes) };
    for (const link of this.#links.values()) {
      link.quality = wider(link.quality);
      link.roomBytesMin = this.#options.roomBytes;
    }
  }

  isUp(host: string): boolean {
    return !this.#poweredOffHosts.has(host);
  }

  // ---- connections

  listen(address: string, process: SimProcess, accept: Accept): void {
    this.#listeners.set(address, { process, accept });
  }

  /**
   * Makes `address` a round-robin load balancer. Each connection goes to the next address in `backends`, even if that
   * node is down.
   */
  balance(address: string, backends: () => readonly string[]): void {
    let turn = 0;
    this.#balancers.set(address, () => {
      const addresses = backends();
      turn += 1;
      return parseAddress(addresses[turn % addresses.length] as string) as Address;
    });
  }

  connect(
    from: SimProcess,
    dialled: Address,
    handlerOf: (channel: Channel) => ChannelHandler,
    timeoutMs: number,
  ): Promise<Channel> {
    return new Promise((resolve, reject) => {
      const address = this.#balancers.get(formatAddress(dialled))?.() ?? dialled;
      const target = { host: address.host, address: formatAddress(address) };
      const attempt: Attempt = { from, ...target, handlerOf, resolve, reject, settled: false };
      from.timers.after(timeoutMs, () => this.#failAttempt(attempt, new Error(`no connection within ${timeoutMs} ms`)));
      this.#sendSyn(attempt, SYN_RETRY_MS);
    });
  }

  #failAttempt(attempt: Attempt, error: Error): void {
    if (attempt.settled) return;
    attempt.settled = true;
    attempt.reject(error);
  }

  #sendSyn(attempt: Attempt, retryMs: number): void {
    if (attempt.settled || attempt.from.state === 'dead') return;
    const there = this.link(attempt.from.host, attempt.host);
    const back = this.link(attempt.host, attempt.from.host);
    if (there.cut || back.cut || !this.isUp(attempt.host) || there.dropsPacket() || back.dropsPacket()) {
      this.world.schedule(null, retryMs, () => this.#sendSyn(attempt, retryMs * 2));
      return;
    }
    this.world.schedule(null, there.latencyMs(), () => this.#onSyn(attempt, back.latencyMs()));
  }

  #onSyn(attempt: Attempt, backMs: number): void {
    const listener = this.#listeners.get(attempt.address);
    if (listener === undefined || listener.process.state === 'dead' || this.#refusing.has(attempt.host)) {
      this.counters.refused += 1;
      const refused = systemError('ECONNREFUSED', 'connect');
      this.world.schedule(attempt.from, backMs, () => this.#failAttempt(attempt, refused));
      return;
    }
    this.#establish(attempt, listener, backMs);
  }

  /**
   * Establishes a connection. As with a real kernel's listen backlog, this succeeds even while the listening process is
   * paused.
   */
  #establish(attempt: Attempt, listener: Listener, backMs: number): void {
    this.#lastPort += 1;
    const { from, host } = attempt;
    const near = new SimEnd(this, from, host, attempt.address, this.#limits());
    const far = new SimEnd(this, listener.process, from.host, `${from.host}:${this.#lastPort}`, this.#limits());
    near.other = far;
    far.other = near;
    this.#ends.add(near);
    this.#ends.add(far);
    this.counters.connections += 1;
    this.world.schedule(listener.process, 0, () => {
      if (far.open) far.handler = listener.accept(far);
    });
    this.world.schedule(from, backMs, () => {
      if (attempt.settled || !near.open) return near.destroy();
      attempt.settled = true;
      near.handler = attempt.handlerOf(near);
      attempt.resolve(near);
    });
  }

  #limits(): ConnectionLimits {
    const { roomBytes, giveUpMs } = this.#options;
    return { roomBytes, giveUpMs: giveUpMs * (1 + this.#random.float()) };
  }

  ended(end: SimEnd): void {
    // A closed endpoint is retained until its peer has also closed, because the peer may still send to it.
    if (end.other !== null && !end.other.open) {
      this.#ends.delete(end);
      this.#ends.delete(end.other);
    }
  }

  /** Returns the open endpoints on host `a` that are connected to host `b`. */
  #between(a: string, b: string): SimEnd[] {
    return [...this.#ends].filter((end) => end.open && end.process.host === a && end.other?.process.host === b);
  }

  get ends(): Iterable<SimEnd> {
    return this.#ends;
  }

  // ---- faults

  /**
   * Blocks traffic from host `from` to host `to`. Data already sent is held until the link heals or the connection
   * times out.
   */
  cut(from: string, to: string): void {
    this.link(from, to).hold();
  }

  heal(from: string, to: string): void {
    if (this.link(from, to).release())
      this.#notifyRouteChanged((a, b) => (a === from && b === to) || (a === to && b === from));
  }

  #notifyRouteChanged(concerns: (from: string, to: string) => boolean): void {
    for (const end of [...this.#ends]) {
      if (concerns(end.process.host, (end.other as SimEnd).process.host)) end.onRouteChanged();
    }
  }

  /** Resets all connections between two hosts and returns the number of connections that were reset. */
  reset(a: string, b: string): number {
    const ends = this.#between(a, b);
    for (const end of ends) {
      const { other } = end;
      end.broken(systemError('ECONNRESET', 'read'));
      other?.broken(systemError('ECONNRESET', 'read'));
    }
    this.counters.resets += ends.length;
    return ends.length;
  }

  /** Silences the open connections between two hosts, like a firewall that has lost its state. New ones work. */
  forget(a: string, b: string): void {
    for (const end of [...this.#between(a, b), ...this.#between(b, a)]) end.forgottenAtMs ??= this.world.nowMs;
  }

  /**
   * Makes random writes break their connection, until the returned function is called. The written bytes still arrive,
   * up to `delayMs` later.
   */
  delayBytes(delayMs: number): () => void {
    this.#delaysMs.push(delayMs);
    return () => void this.#delaysMs.splice(this.#delaysMs.indexOf(delayMs), 1);
  }

  /**
   * Decides whether the next write on an endpoint breaks its connection. Returns the delay in milliseconds with which
   * the written bytes still arrive, or 0 if the connection stays intact.
   */
  delayOf({ process }: SimEnd): number {
    const delayMs = this.#delaysMs.at(-1);
    if (delayMs === undefined) return 0;
    const isNode = [...this.#listeners.values()].some((listener) => listener.process === process);
    if (this.#random.float() >= DELAYED_WRITES[isNode ? 'ofNodes' : 'ofClients']) return 0;
    this.counters.delayed += 1;
    return 1 + this.#random.float() * delayMs;
  }

  refuse(host: string, refuses: boolean): void {
    if (refuses) this.#refusing.add(host);
    else this.#refusing.delete(host);
  }

  processDied(process: SimProcess, silently: boolean): void {
    if (silently) this.#poweredOffHosts.add(process.host);
    for (const end of [...this.#ends]) if (end.process === process) end.die(silently);
  }

  /** Marks a host as powered on and resumes traffic that was waiting for it. */
  machineUp(host: string): void {
    if (!this.#poweredOffHosts.delete(host)) return;
    this.#notifyRouteChanged((a, b) => a === host || b === host);
  }
}
