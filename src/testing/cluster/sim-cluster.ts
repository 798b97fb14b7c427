/**
 * A simulated cluster: its machines, the node processes that run on them, and its clients. It provides the operations
 * to start, stop and crash them. Callers such as the fault runner decide when to use those operations.
 */

import { largestOf, smallestOf } from '../../base/arrays.ts';
import type { JoinSource } from '../../base/join-source.ts';
import type { Prng } from '../../base/prng.ts';
import { Turn } from '../../base/turn.ts';
import { Client } from '../../client/client.ts';
import { type ConnectOptions, clientSettings } from '../../client/input/options.ts';
import { hasReason, KeyvalError } from '../../errors.ts';
import { partitionWithoutPrimary } from '../../node/admin/readiness.ts';
import type { Node } from '../../node/node.ts';
import { defaultSettings } from '../../node/settings.ts';
import { appliedMapOf } from '../observers/newest-state.ts';
import { MachineStore } from '../store/machine-store.ts';
import { SimDatabase } from '../store/sim-database.ts';
import { MachineClock } from '../world/sim-clock.ts';
import { SimDisk } from '../world/sim-disk.ts';
import { SimNetwork } from '../world/sim-network.ts';
import { SimProcess } from '../world/sim-process.ts';
import { simCrypto } from '../world/sim-random.ts';
import type { World } from '../world/world.ts';
import { type Build, buildOf, storeOptionsOf } from './builds.ts';
import { type NodeIncarnation, startIncarnation } from './sim-node.ts';
import { SimOperator } from './sim-operator.ts';
import type { ClusterSettings } from './swarm.ts';
import { TwoVoters } from './two-voters.ts';

const PORT = 7001;
/** A round-robin load balancer in front of all nodes. */
export const BALANCER: string = `balancer:${PORT}`;
/** A DNS join source that resolves to all node machines. */
const ALL_NODES_DNS: JoinSource = { kind: 'dns', text: 'dns:everybody', name: 'everybody', port: PORT };
/** The maximum initial offset of a machine's wall clock from the true time. */
const WALL_CLOCK_ERROR_MS = 400;
/**
 * The maximum rate error of a monotonic clock. NTP daemons slew clocks by up to one twelfth (see base/clock-drift.ts).
 */
const RATE_ERROR = 1 / 12;
/** The delay before the simulated supervisor restarts a node that exited with a fatal error. */
const RESTART_MS = 2000;
/** The maximum time that a node gets to finish in-flight work during a graceful shutdown. */
const STOP_GRACE_MS = 5000;

/**
 * A simulated machine that hosts one node. Its clock, disk and durable store survive restarts of the node's process.
 */
export class Seat {
  readonly index: number;
  readonly host: string;
  readonly address: string;
  readonly zone: string;
  readonly machine: MachineClock;
  readonly disk: SimDisk;
  readonly store: MachineStore;
  isWitness: boolean;
  /** Replaces the cluster's memory limit for this machine. */
  memoryBytesMax: number | null = null;
  /** Replaces the capacity of the arena on this machine. */
  arenaBytes: number | undefined;
  incarnation: NodeIncarnation | null = null;
  incarnations = 0;
  /** The protocol version of the build that was started last. */
  protocolVersion = 0;
  /** Replaces the build that the cluster's settings choose for the next start. */
  build: Build | null = null;
  /** True for a copy of a machine that is not among the cluster's machines, so that no check observes its node. */
  isClone = false;
  /** True if the machine is permanently out of service, so its node is never started again. */
  isRetired = false;
  /** True if the operator will switch the machine off once its node has been removed. */
  isLeaving = false;
  /** The newest cluster map that the machine had applied when its node last ended. */
  lastMap: Node['clusterMap'] = null;

  constructor({ world, settings, database }: SimCluster, index: number, zone: string, machine: MachineClock) {
    this.index = index;
    this.host = `n${index + 1}`;
    this.address = `${this.host}:${PORT}`;
    this.zone = zone;
    this.machine = machine;
    this.disk = new SimDisk(world, this.host, settings.diskStepMs);
    this.isWitness = index === settings.witness;
    this.store = new MachineStore(world, this.host, this.isWitness ? null : (settings.store ?? null), database);
    this.store.comparedRowMs = settings.comparedRowMs ?? 0;
    this.store.disk = this.disk;
    this.store.usedKind = () => this.node?.dataPlane.durability.selection.current?.session.store.kind;
    this.disk.onLost = (): void => this.store.loseDisk();
  }

  get node(): Node | null {
    return this.incarnation?.node ?? null;
  }

  /** True if the store is corrupt, and the node's cluster map is from before the cluster used a store. */
  get hasUnknownFile(): boolean {
    return this.store.database.isUnreadable && this.node?.clusterMap?.store === undefined;
  }

  get process(): SimProcess | null {
    return this.incarnation?.process ?? null;
  }
}

/** A client and the simulated process in which it runs. */
export interface SimClient {
  readonly process: SimProcess;
  readonly client: Client;
}

/** The options of a simulated client. With `isInternal`, the client logs in like that of a gateway. */
export type SimClientOptions = ConnectOptions<string> & { readonly isInternal?: boolean };

export interface ClusterEvents {
  /** Called after a node has started or restarted. */
  started(seat: Seat, node: Node): void;
  /** Called when a node starts a graceful shutdown. */
  stopping?(node: Node): void;
  /**
   * Called when a node has finished its graceful shutdown and is about to exit. `isComplete` is true if the exit code
   * is 0.
   */
  stopped?(seat: Seat, node: Node, isComplete: boolean): void;
  /** Called when a node's process ends, whether by a crash or by a graceful shutdown. */
  ended(node: Node): void;
  /** Called when a node logs an error. */
  nodeError(seat: Seat, event: string, fields: Readonly<Record<string, unknown>>): void;
}

export class SimCluster {
  readonly world: World;
  readonly network: SimNetwork;
  readonly settings: ClusterSettings;
  /** The database that all nodes use if they are configured with a shared durable store. */
  readonly database: SimDatabase = new SimDatabase();
  /** The node machines that currently exist. */
  seats: readonly Seat[];
  readonly clients: SimClient[] = [];
  /** The names of the clients that have crashed. */
  readonly deadClients: Set<string> = new Set();
  readonly #events: ClusterEvents;
  readonly #random: Prng;
  /** The number of times that a damaged or rejected state directory was replaced with an empty one. */
  disksReplaced = 0;
  /** The addresses of the nodes whose disks will be wiped or damaged by a scheduled fault. */
  readonly forgetful: Set<string> = new Set();
  readonly twoVoters: TwoVoters = new TwoVoters(this);
  /** The number of graceful node shutdowns that have completed. */
  stopped = 0;
  #operator: SimOperator | null = null;
  readonly #initialMembers: readonly string[];
  /** The clocks of all node machines, including machines that were removed. */
  readonly #nodeClocks: MachineClock[] = [];
  readonly #stopRequested: WeakSet<NodeIncarnation> = new WeakSet();
  #startsHeldUntilMs = 0;
  #processes = 0;
  #clientsMade = 0;

  constructor(world: World, settings: ClusterSettings, events: ClusterEvents) {
    this.world = world;
    this.settings = settings;
    this.#events = events;
    this.#random = world.random('machines');
    this.network = new SimNetwork(world, settings.network);
    const { nodes, zones = [''] } = settings;
    this.seats = Array.from({ length: nodes }, (_, index) => this.#createSeat(zones[index % zones.length] as string));
    this.#initialMembers = this.addresses.sort();
    this.network.balance(BALANCER, () => this.addresses);
  }

  #createSeat(zone: string): Seat {
    const machine = this.#createClock();
    this.#nodeClocks.push(machine);
    return new Seat(this, this.#nodeClocks.length - 1, zone, machine);
  }

  /**
   * The largest possible error when a duration is computed from two readings of the nodes' wall clocks, in
   * milliseconds.
   */
  get wallClockSpreadMs(): number {
    const errorsMs = this.#nodeClocks.flatMap((machine) => machine.errorsMs);
    return largestOf(errorsMs) - smallestOf(errorsMs);
  }

  #createClock(): MachineClock {
    if (this.settings.hasExactClocks) return new MachineClock(this.world, 1, 0);
    // Clamping puts half of the clocks at the fastest or slowest possible rate, so worst-case drift between two
    // machines is common.
    const draw = this.#random.float() * 4 - 2;
    const rate = 1 + Math.max(-1, Math.min(1, draw)) * RATE_ERROR;
    return new MachineClock(this.world, rate, (this.#random.float() * 2 - 1) * WALL_CLOCK_ERROR_MS);
  }

  /** The average round trip without faults. Each direction of a link has one to two times the network's delay. */
  get roundTripMs(): number {
    const { delayMs, jitterMs } = this.settings.network.quality;
    return 3 * delayMs + jitterMs;
  }

  get addresses(): string[] {
    return this.seats.map((seat) => seat.address);
  }

  #createProcess(name: string, host: string, machine: MachineClock): SimProcess {
    this.#processes += 1;
    const { timersLateMs } = this.settings;
    return new SimProcess(this.world, this.network, this.#processes, { name, host, machine, timersLateMs });
  }

  // ---- nodes

  /** Adds a machine with a new address and starts a node on it, which joins the cluster. */
  addSeat(zone: string, hasStore = true): Seat {
    const seat = this.#createSeat(zone);
    if (!hasStore) seat.store.choice = null;
    this.seats = [...this.seats, seat];
    this.startNode(seat);
    return seat;
  }

  /** Returns a machine with a new address and a copy of the state directory of `original`. Its node is not started. */
  cloneSeat(original: Seat): Seat {
    const seat = this.#createSeat(original.zone);
    seat.isClone = true;
    seat.build = original.build;
    for (const [name, bytes] of original.disk.files) seat.disk.files.set(name, bytes.slice());
    return seat;
  }

  /** Replaces a machine whose node has stopped with one that has a new address and the same files. */
  moveSeat(original: Seat): Seat {
    const seat = this.cloneSeat(original);
    seat.isClone = false;
    seat.store.local = original.store.local;
    seat.store.recorded = original.store.recorded;
    this.removeSeat(original);
    this.seats = [...this.seats, seat];
    this.startNode(seat);
    return seat;
  }

  /** Powers off a node's machine and removes it permanently. */
  removeSeat(seat: Seat): void {
    seat.isRetired = true;
    this.crashNode(seat, true);
    this.seats = this.seats.filter((other) => other !== seat);
  }

  /** Postpones every start of a node until `forMs` have passed. */
  holdStarts(forMs: number): void {
    this.#startsHeldUntilMs = this.world.nowMs + forMs;
  }

  /** The time until nodes may start again. */
  get startsHeldMs(): number {
    return Math.max(0, this.#startsHeldUntilMs - this.world.nowMs);
  }

  /** Starts the machine's node, unless it is already running. */
  startNode(seat: Seat): void {
    if (seat.process !== null && seat.process.state !== 'dead') return;
    const heldMs = this.startsHeldMs;
    if (heldMs > 0) return void this.world.schedule(null, heldMs + 1, () => this.startNode(seat));
    try {
      this.#launchNode(seat);
    } catch (error) {
      const isMarked = hasReason(error, 'clone');
      if (!(error instanceof KeyvalError && (seat.disk.isDamaged || isMarked))) throw error;
      this.world.trace.line(seat.host, error.message);
      if (isMarked) this.world.schedule(null, RESTART_MS, () => this.startNode(seat));
      else this.replaceDisk(seat);
    }
  }

  /**
   * Wipes a node's state directory and restarts the node as a new member, as an operator would after the node rejected
   * the directory.
   */
  replaceDisk(seat: Seat): void {
    this.world.trace.line(seat.host, 'the operator replaces the state directory with an empty one');
    this.disksReplaced += 1;
    this.crashNode(seat, false);
    seat.disk.wipe();
    this.#launchNode(seat);
  }

  #launchNode(seat: Seat): void {
    if (seat.isRetired) return;
    const { cluster, partitions, replicas, secret, memoryBytesMax, connectionsMax, expect } = this.settings;
    seat.incarnations += 1;
    this.network.machineUp(seat.host);
    const process = this.#createProcess(`${seat.host}.${seat.incarnations}`, seat.host, seat.machine);
    const { clusterMap, isCareful, comparedKeysMax } = this.settings;
    const { isWitness } = seat;
    const isInitialMember = this.#initialMembers.includes(seat.address);
    const hasMemberList = isInitialMember && expect === 0;
    const build = seat.build ?? buildOf(this.settings, seat.index, seat.incarnations);
    seat.protocolVersion = build.protocolVersion;
    const store = storeOptionsOf(seat.store.choice, build);
    // Every second start passes a different on-loss option, to test that a node's own options do not override the
    // cluster-wide setting.
    const onLoss =
      isCareful && this.settings.store === undefined && seat.incarnations % 2 === 0 ? 'empty' : clusterMap.own.onLoss;
    const settings = {
      ...defaultSettings,
      ...clusterMap,
      ...this.settings.hot,
      ...(comparedKeysMax !== undefined && { comparedKeysMax }),
      own: { ...clusterMap.own, ...build, onLoss },
      cluster,
      address: seat.address,
      zone: seat.zone,
      isWitness,
      ...(store && !store.hasDefaultMode && { storeMode: store.mode }),
      isDefaultStore: store?.isDefault === true,
      members: hasMemberList ? this.#initialMembers : [],
      joins: hasMemberList ? [] : [ALL_NODES_DNS],
      expect: isInitialMember ? expect : 0,
      partitions,
      replicas,
      secret,
      memoryBytesMax: seat.memoryBytesMax ?? memoryBytesMax,
      arenaBytes: seat.arenaBytes,
      connectionsMax,
      version: 'simulated',
    };
    this.world.trace.line(process.name, 'starts');
    try {
      seat.incarnation = startIncarnation(this, seat, process, settings, (event, fields) => {
        if (!seat.isClone) this.#events.nodeError(seat, event, fields);
      });
    } catch (error) {
      process.crash(false);
      throw error;
    }
    const { incarnation } = seat;
    incarnation.node.onFailure = (error): void => this.#onFatalError(seat, incarnation, error);
    if (!seat.isClone) this.#events.started(seat, incarnation.node);
  }

  /**
   * Handles a node's fatal error by ending its process and restarting it later, as a supervisor would. A node that was
   * removed from the cluster restarts immediately with an empty disk, unless its machine is leaving.
   */
  #onFatalError(seat: Seat, incarnation: NodeIncarnation, error: KeyvalError): void {
    this.world.trace.line(incarnation.process.name, `exits: ${error.message}`);
    this.world.schedule(null, 0, () => {
      if (seat.incarnation !== incarnation) return;
      if (hasReason(error, 'removed')) return seat.isLeaving ? this.removeSeat(seat) : this.replaceDisk(seat);
      // The operator deletes a file that the node does not dare to replace (S24).
      if (error.code === 'KV_STORE' && seat.hasUnknownFile) seat.store.database.wipe();
      this.crashNode(seat, false);
      this.world.schedule(null, RESTART_MS, () => this.startNode(seat));
    });
  }

  /**
   * Kills a node's process, like SIGKILL. If `silently` is true, simulates a power failure instead, so peers see no
   * connection close.
   */
  crashNode(seat: Seat, silently: boolean): void {
    if (seat.incarnation === null) return;
    this.world.trace.line(seat.incarnation.process.name, silently ? 'loses power' : 'is killed');
    if (!seat.isClone) this.#events.ended(seat.incarnation.node);
    seat.lastMap = appliedMapOf(seat);
    seat.incarnation.process.crash(silently);
    seat.incarnation = null;
    if (this.twoVoters.spares(seat) || this.#isSoleBootstrapper(seat)) seat.disk.cancelScheduledDamage();
    seat.disk.crash(silently);
    if (silently) seat.store.losePower();
  }

  /** Returns true if the others wait for this node's bootstrap, so that they cannot do without its disk (H17). */
  #isSoleBootstrapper(seat: Seat): boolean {
    const hasJoined = (other: Seat): boolean => other !== seat && appliedMapOf(other) !== null;
    return seat.index === 0 && this.seats.length > 1 && this.settings.expect === 0 && !this.seats.some(hasJoined);
  }

  /**
   * Shuts a node down gracefully, like SIGTERM. The node exits when it has finished its in-flight work or the grace
   * period ends.
   */
  stopNode(seat: Seat): void {
    const { incarnation } = seat;
    if (incarnation === null) return;
    this.world.trace.line(incarnation.process.name, 'starts a graceful shutdown');
    if (this.#stopRequested.has(incarnation)) return;
    this.#stopRequested.add(incarnation);
    this.world.schedule(incarnation.process, 0, () => {
      this.#events.stopping?.(incarnation.node);
      void incarnation.node.stop(STOP_GRACE_MS).then((error) => {
        if (seat.incarnation !== incarnation) return;
        this.stopped += 1;
        this.#events.stopped?.(seat, incarnation.node, error === null);
        this.crashNode(seat, false);
      });
    });
  }

  startAll(): void {
    for (const seat of this.seats) this.startNode(seat);
    if (this.settings.isCareful) this.#operator ??= new SimOperator(this);
  }

  /** Ends the simulated operator's random changes of settings and members. The operator still repairs the cluster. */
  calmOperator(): void {
    if (this.#operator !== null) this.#operator.isCalm = true;
  }

  /** Ends all activity of the simulated operator. */
  stopOperator(): void {
    this.#operator?.stop();
  }

  /** True if every node is serving and every partition has a primary. */
  get serving(): boolean {
    return this.seats.every(
      ({ node }) => node?.isServing === true && partitionWithoutPrimary(node.clusterMap) === null,
    );
  }

  // ---- clients

  /**
   * Creates a client on a new machine. The client starts connecting immediately, and replaces any existing client at
   * position `index` of `clients`.
   */
  addClient(
    { isInternal = false, ...options }: SimClientOptions = {},
    index: number = this.clients.length,
    endpoints: readonly string[] = this.settings.viaBalancer ? [BALANCER] : this.addresses,
  ): SimClient {
    this.#clientsMade += 1;
    const name = `c${this.#clientsMade}`;
    const process = this.#createProcess(name, name, this.#createClock());
    const { cluster, secret, busyTurn } = this.settings;
    const settings = clientSettings<string>(
      endpoints,
      { cluster, ...(secret === null ? {} : { secret }), name, directRouting: !this.settings.viaBalancer, ...options },
      name,
    );
    const { timers, clock, random, transport } = process;
    const turn = new Turn((run) => timers.atTurnEnd(run), { soon: (run) => timers.soon(run), busyAt: busyTurn });
    const client = new Client<string>(
      { ...settings, isInternal },
      { timers, clock, random, transport, crypto: simCrypto, turn },
    );
    client.on('status', ({ endpoint, state, error }) => {
      this.world.trace.line(name, `${endpoint} ${state}${error === undefined ? '' : ` (${error.message})`}`);
    });
    const added = { process, client };
    this.clients[index] = added;
    return added;
  }

  crashClient(index: number, silently: boolean): void {
    const crashed = this.clients[index];
    if (crashed === undefined || crashed.process.state === 'dead') return;
    this.world.trace.line(crashed.process.name, 'is killed');
    this.deadClients.add(crashed.process.name);
    crashed.process.crash(silently);
  }

  /** Creates a process for test code. It has an exact clock and is never the target of a fault. */
  addBystander(name: string): SimProcess {
    return this.#createProcess(name, name, new MachineClock(this.world, 1, 0));
  }

  /** All node and client processes that are running or paused. */
  get processes(): SimProcess[] {
    const nodes = this.seats.flatMap((seat) => seat.process ?? []);
    return [...nodes, ...this.clients.map(({ process }) => process)].filter(({ state }) => state !== 'dead');
  }
}
