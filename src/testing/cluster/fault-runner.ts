/** Injects a list of planned faults into a simulated cluster, and ends each fault when its duration has passed. */

import type { Prng } from '../../base/prng.ts';
import { storeFaults } from '../store/store-faults.ts';
import type { Counters } from '../world/counters.ts';
import type { SimProcess } from '../world/sim-process.ts';
import {
  type CombinedFaultKind,
  DISK_LOSS_KINDS,
  type Fault,
  faultText,
  isOrdinary,
  type OrdinaryFaultKind,
} from './faults.ts';
import type { Seat, SimCluster } from './sim-cluster.ts';

/** The approximate interval between connection resets during a `reset` fault. */
const RESET_INTERVAL_MS = 150;

/** The maximum time for which a node runs between two pauses of a `stutterNode` fault. */
const STUTTER_RUN_MS_MAX = 2500;
/** The time window over which node restarts are spread after a `killAll` fault. */
const STAGGER_MS = 400;

/** Starts a fault and returns a function that ends it, or null if the fault had no suitable target. */
export type FaultAction = (fault: Fault) => (() => void) | null;

export interface FaultEvents {
  clientCrashed(index: number): void;
  /** Called after all nodes were killed at the same time, which loses all data that was only in memory. */
  allKilled(): void;
}

export class FaultRunner {
  readonly #cluster: SimCluster;
  readonly #counters: Counters;
  /** The functions that end the currently active faults. */
  readonly #undo: Set<() => void> = new Set();
  /**
   * The actions for fault kinds that only combined runs (tools/simulate/combined/) inject. While this is null, those
   * faults are skipped.
   */
  combined: Readonly<Record<CombinedFaultKind, FaultAction>> | null = null;
  #isEnded = false;
  readonly #random: Prng;
  readonly #events: FaultEvents;

  constructor(cluster: SimCluster, counters: Counters, events: FaultEvents) {
    this.#cluster = cluster;
    this.#counters = counters;
    this.#events = events;
    this.#random = cluster.world.random('fault runner');
  }

  plan(faults: readonly Fault[]): void {
    const { world } = this.#cluster;
    for (const fault of faults) world.schedule(null, fault.atMs - world.nowMs, () => this.#inject(fault));
    for (const { kind, target } of faults)
      if (DISK_LOSS_KINDS.has(kind)) this.#cluster.forgetful.add(this.#seat(target).address);
    if (this.#cluster.forgetful.size > 0) this.#cluster.twoVoters.watch();
  }

  #inject(fault: Fault): void {
    if (this.#isEnded) return;
    const { world, seats } = this.#cluster;
    const { kind } = fault;
    const undo = isOrdinary(kind) ? this.#actions[kind](fault) : (this.combined?.[kind](fault) ?? null);
    if (undo === null) return;
    this.#counters.fault(fault.kind);
    const hosts = seats.map(({ host }) => host);
    world.trace.line('fault', faultText(fault, hosts.length, hosts));
    if (fault.forMs === 0) return;
    this.#undo.add(undo);
    world.schedule(null, fault.forMs, () => {
      if (this.#undo.delete(undo)) undo();
    });
  }

  /** Ends all active faults, cancels pending disk damage, and skips further faults until fault injection is resumed. */
  end(): void {
    this.#isEnded = true;
    for (const undo of this.#undo) undo();
    this.#undo.clear();
    for (const { disk } of this.#cluster.seats) disk.cancelScheduledDamage();
  }

  /** Resumes fault injection after `end()`. */
  again(): void {
    this.#isEnded = false;
  }

  readonly #actions: Readonly<Record<OrdinaryFaultKind, FaultAction>> = {
    pauseNode: ({ target }) => pause(this.#seat(target).process),
    stutterNode: (fault) => this.#stutter(fault),
    pauseClient: ({ target }) => pause(this.#cluster.clients[target]?.process ?? null),
    crashNode: (fault) => this.#crash(fault),
    crashClient: ({ target, amount }) => {
      const client = this.#cluster.clients[target];
      if (client === undefined || client.process.state === 'dead') return null;
      this.#cluster.crashClient(target, amount === 1);
      this.#events.clientCrashed(target);
      return noop;
    },
    partition: (fault) => this.#partition(this.#affectedPairs(fault)),
    isolate: (fault) => this.#partition(this.#isolatedPairs(fault)),
    cutClient: ({ target }) => {
      const { clients, seats } = this.#cluster;
      const host = clients[target]?.process.host;
      return host === undefined ? null : this.#partition(seats.map((seat) => [host, seat.host]));
    },
    oneWay: (fault) => this.#cut(this.#affectedPairs(fault)),
    clog: (fault) => this.#clog(fault),
    reset: (fault) => this.#resetRepeatedly(fault),
    refuse: ({ target }) => {
      const { host } = this.#seat(target);
      const { network } = this.#cluster;
      network.refuse(host, true);
      return () => network.refuse(host, false);
    },
    clockJump: ({ target, amount }) => {
      this.#seat(target).machine.jump(amount);
      return noop;
    },
    stopNode: (fault) => this.#stop(fault),
    killAll: (fault) => this.#killAll(fault),
    wipeDisk: ({ target }) => {
      this.#seat(target).disk.loseInCrash('everything');
      return noop;
    },
    damageDisk: ({ target, amount }) => {
      this.#seat(target).disk.loseInCrash(amount === 1 ? 'misdirect' : 'flip');
      return noop;
    },
    slowDisk: ({ target, amount }) => this.#seat(target).disk.slowDown(amount),
    fullDisk: ({ target }) => this.#seat(target).disk.fill(),
    ...storeFaults(() => this.#cluster),
  };

  #seat(target: number): Seat {
    return this.#cluster.seats[target % this.#cluster.seats.length] as Seat;
  }

  /**
   * Pauses a node repeatedly, like a container that is throttled by its CPU quota. Returns a function that ends the
   * fault.
   */
  #stutter({ target, amount }: Fault): () => void {
    const { world } = this.#cluster;
    let resume: (() => void) | null = null;
    let ended = false;
    const again = (): void => {
      resume?.();
      resume = null;
      if (ended) return;
      world.schedule(null, this.#random.float() * STUTTER_RUN_MS_MAX, () => {
        if (!ended) resume = pause(this.#seat(target).process);
        world.schedule(null, amount, again);
      });
    };
    again();
    return () => {
      ended = true;
      resume?.();
    };
  }

  #crash({ target, amount }: Fault): (() => void) | null {
    const seat = this.#seat(target);
    if (seat.incarnation === null) return null;
    this.#cluster.crashNode(seat, amount === 1);
    return () => this.#cluster.startNode(seat);
  }

  /**
   * Shuts a node down gracefully, or returns null if the node is not running. The returned function restarts the node,
   * and kills it first if it has not exited yet.
   */
  #stop({ target }: Fault): (() => void) | null {
    const seat = this.#seat(target);
    const { incarnation } = seat;
    if (incarnation?.process.state !== 'running') return null;
    this.#cluster.stopNode(seat);
    return () => {
      if (seat.incarnation === incarnation) this.#cluster.crashNode(seat, false);
      this.#cluster.startNode(seat);
    };
  }

  #killAll({ amount }: Fault): (() => void) | null {
    const { seats, world } = this.#cluster;
    if (seats.every(({ incarnation }) => incarnation === null)) return null;
    for (const seat of seats) this.#cluster.crashNode(seat, amount === 1);
    this.#counters.count('fullRestarts');
    this.#events.allKilled();
    return () => {
      for (const seat of seats) {
        world.schedule(null, this.#random.float() * STAGGER_MS, () => this.#cluster.startNode(seat));
      }
    };
  }

  /**
   * Returns the pairs of hosts that a network fault affects: the target and its peer, or the target and every other
   * host if `peer` is -1.
   */
  #affectedPairs({ target, peer }: Fault): [string, string][] {
    const { seats, clients } = this.#cluster;
    const hosts = [...seats.map(({ host }) => host), ...clients.map(({ process }) => process.host)];
    const own = this.#seat(target).host;
    const others = peer < 0 ? hosts : [hosts[peer % hosts.length] as string];
    return others.filter((host) => host !== own).map((host) => [own, host]);
  }

  /**
   * Returns the pairs of hosts that an `isolate` fault disconnects. With a peer, the target and the peer are separated
   * from all other hosts. Without a peer, the target is separated from the other nodes only.
   */
  #isolatedPairs({ target, peer }: Fault): [string, string][] {
    const { seats, clients } = this.#cluster;
    const nodes = seats.map(({ host }) => host);
    const hosts = [...nodes, ...clients.map(({ process }) => process.host)];
    const own = this.#seat(target).host;
    const side = peer < 0 ? [own] : [own, hosts[peer % hosts.length] as string];
    const others = (peer < 0 ? nodes : hosts).filter((host) => !side.includes(host));
    return side.flatMap((host) => others.map((other): [string, string] => [host, other]));
  }

  /** Blocks the traffic between each pair of hosts in both directions. */
  #partition(pairs: readonly [string, string][]): (() => void) | null {
    return this.#cut(pairs.flatMap((pair) => [pair, [pair[1], pair[0]]]));
  }

  #cut(routes: readonly [from: string, to: string][]): (() => void) | null {
    const { network } = this.#cluster;
    if (routes.length === 0) return null;
    for (const [from, to] of routes) network.cut(from, to);
    return () => {
      for (const [from, to] of routes) network.heal(from, to);
    };
  }

  /**
   * Repeatedly resets all connections between the fault's hosts until the returned function is called. Returns null if
   * the fault affects no hosts.
   */
  #resetRepeatedly(fault: Fault): (() => void) | null {
    const { network, world } = this.#cluster;
    const pairs = this.#affectedPairs(fault);
    if (pairs.length === 0) return null;
    let ended = false;
    const again = (): void => {
      if (ended) return;
      for (const [a, b] of pairs) network.reset(a, b);
      world.schedule(null, RESET_INTERVAL_MS * (0.2 + this.#random.float()), again);
    };
    again();
    return () => {
      ended = true;
    };
  }

  #clog(fault: Fault): (() => void) | null {
    const { network } = this.#cluster;
    const links = this.#affectedPairs(fault).flatMap(([a, b]) => [network.link(a, b), network.link(b, a)]);
    if (links.length === 0) return null;
    for (const link of links) link.slowness *= fault.amount;
    return () => {
      for (const link of links) link.slowness /= fault.amount;
    };
  }
}

function noop(): void {
  // Instantaneous faults have nothing to undo.
}

function pause(process: SimProcess | null): (() => void) | null {
  if (process === null || process.state !== 'running') return null;
  process.pause();
  return () => process.resume();
}
