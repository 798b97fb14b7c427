/**
 * Nodes without a control plane. They have real data planes and in-memory links. The test changes the cluster map,
 * directly or by applying the nodes' proposals. It also advances the clock and decides when frames are delivered.
 */
import { hexOf } from '../../../src/base/bytes.ts';
import type { TimerHandle } from '../../../src/base/ports.ts';
import type { ClusterMap, MapPartition } from '../../../src/cluster/cluster-map.ts';
import type { Command } from '../../../src/cluster/commands.ts';
import { applyCommand } from '../../../src/cluster/reducer.ts';
import { Connection } from '../../../src/node/connection/connection.ts';
import { Uploads } from '../../../src/node/connection/uploads.ts';
import type { NodeContext } from '../../../src/node/context.ts';
import { DataPlane } from '../../../src/node/data-plane.ts';
import type { PartitionPrimary } from '../../../src/node/partition/partition-primary.ts';
import type { PartitionReplica } from '../../../src/node/partition/partition-replica.ts';
import { Forwarder } from '../../../src/node/peers/forwarder.ts';
import { HEARTBEAT_MS, Peer } from '../../../src/node/peers/peer.ts';
import { PeerHandler } from '../../../src/node/requests/peer-handler.ts';
import { FRAME_LENGTH_MAX } from '../../../src/protocol/limits.ts';
import { GETK } from '../../../src/protocol/opcode.ts';
import { RecordingChannel } from '../../../tools/fuzz/world/channel.ts';
import { mapOf, withMember, withPartition } from '../../helpers/cluster-maps.ts';
import { ManualTurn } from '../../helpers/manual-turn.ts';
import { contextOf } from './context.ts';
import { PARTITION, UNIX_MS } from './partition.ts';

const ROUNDS_MAX = 1000;

export type LinkKind = 'control' | 'bulk';

/** Two ends of a link in memory. */
interface Wire {
  readonly kind: LinkKind;
  readonly ends: readonly [WireEnd, WireEnd];
}

interface WireEnd {
  readonly node: PlaneNode;
  readonly channel: RecordingChannel;
}

export class PlaneNode {
  readonly cluster: Planes;
  readonly slot: number;
  readonly address: string;
  readonly context: NodeContext;
  readonly incarnation: Uint8Array;
  readonly dataPlane: DataPlane;
  readonly handler: PeerHandler;
  /** The slots that this node's primaries have reported as unreachable. */
  readonly reports: (readonly number[])[] = [];
  /** Whether the process is paused. It then receives no frames, ticks or cluster maps. */
  stopped = false;
  readonly #turn: ManualTurn = new ManualTurn();

  constructor(cluster: Planes, slot: number, incarnation: number) {
    const { addresses } = cluster;
    this.cluster = cluster;
    this.slot = slot;
    this.address = addresses[slot] as string;
    this.incarnation = new Uint8Array(8).fill(16 * (incarnation + 1) + slot);
    this.context = contextOf({
      settings: { address: this.address, members: addresses, partitions: PARTITION + 1 },
      incarnation: this.incarnation,
      control: { nodeId: slot + 1, propose: (command) => void cluster.proposed.push(command), frame: () => true },
      ports: {
        clock: { monotonicMs: () => cluster.nowMs, unixMs: () => UNIX_MS + cluster.nowMs },
        timers: {
          after: (afterMs, run) => cluster.after(this, afterMs, run),
          soon: (run) => void cluster.after(this, 0, run),
          atTurnEnd: (run) => void cluster.after(this, 0, run),
        },
        turn: this.#turn.turn,
      },
    });
    this.dataPlane = new DataPlane(
      this.context,
      { of: () => null },
      {
        handleAgain: (to, opcode, messageId, body) => {
          if (opcode === GETK) this.primary?.reads.get(to, messageId, body, 0, opcode);
        },
        reportUnreachable: (_, slots) => void this.reports.push(slots),
        transfer: () => undefined,
      },
    );
    this.handler = new PeerHandler(this.context, this.dataPlane, new Forwarder(), {
      request: () => undefined,
      reported: () => undefined,
      onLeaderHeartbeat: () => undefined,
      peerClosed: (connection) => this.#closed(connection),
    });
    this.context.ports.turn.onEnd(() => this.dataPlane.endOfTurn());
    for (const address of addresses) if (address !== this.address) this.to(address);
  }

  get clusterMap(): ClusterMap | null {
    return this.context.clusterMap;
  }

  // ---- peers

  /** The peer at `address`. */
  to(address: string): Peer {
    const { peers } = this.context;
    const known = peers.find(({ name }) => name === address);
    if (known !== undefined) return known;
    const uploads = new Uploads(100, () => true);
    const peer = new Peer(peers.length, address, { host: address, port: 6234 }, uploads);
    peers.push(peer);
    return peer;
  }

  forget(): void {}

  linked(kind: LinkKind, other: PlaneNode, channel: RecordingChannel): void {
    const { context } = this;
    const peer = this.to(other.address);
    const connection = new Connection(peer.index, channel, context.ports.turn, this.handler, () => context.touch());
    connection.decoder.lengthMax = FRAME_LENGTH_MAX;
    connection.peer = peer.index;
    channel.handler = connection;
    peer[kind] = connection;
    if (peer.incarnation !== null && hexOf(peer.incarnation) !== hexOf(other.incarnation)) peer.lease.restart();
    const isNew = peer.incarnation === null || hexOf(peer.incarnation) !== hexOf(other.incarnation);
    peer.incarnation = other.incarnation;
    peer.state = 'up';
    peer.heardAtMs = context.nowMs;
    context.members.checkIncarnation(peer);
    if (isNew) this.dataPlane.onPeerRestarted(peer);
    if (kind === 'control') this.dataPlane.onControlLinked(peer);
    else this.dataPlane.largeWrites.bulkLinked(peer);
  }

  #closed(connection: Connection): void {
    const peer = this.context.peers[connection.peer] as Peer;
    if (peer.control === connection) {
      peer.control = null;
      peer.state = 'connecting';
      peer.lostAtMs = this.context.nowMs;
    }
    if (peer.bulk === connection) {
      peer.bulk = null;
      this.dataPlane.onBulkLinkLost(peer);
    }
  }

  // ---- the partition under test

  get primary(): PartitionPrimary | null {
    return this.context.primaries[PARTITION] ?? null;
  }

  get replica(): PartitionReplica | null {
    return this.context.replicas[PARTITION] ?? null;
  }

  // ---- turns

  learn(clusterMap: ClusterMap): void {
    const before = this.clusterMap;
    if (clusterMap === before) return;
    this.context.touch();
    this.context.members.clusterMapChanged(clusterMap, this);
    this.dataPlane.clusterMapChanged(clusterMap, before);
  }

  tick(): void {
    const { context, dataPlane } = this;
    const { leases } = dataPlane;
    leases.checkClocks();
    for (const peer of context.peers) if (peer.control !== null) leases.sendHeartbeat(peer, peer.control);
    dataPlane.tick();
    this.endTurn();
  }

  /** Ends the turn, and the extra turn that pending replication requests. */
  endTurn(): void {
    do this.#turn.end();
    while (this.#turn.isAwaited);
  }
}

export class Planes {
  nowMs = 5000;
  readonly addresses: readonly string[];
  readonly nodes: PlaneNode[];
  clusterMap: ClusterMap;
  /** The proposals that have not been decided. */
  readonly proposed: Command[] = [];
  /** While this is true, the bulk links deliver nothing. */
  holdsBulk = false;
  #wires: Wire[] = [];
  #timers: { readonly node: PlaneNode; readonly atMs: number; readonly run: () => void }[] = [];
  readonly #incarnations: number[];

  /** Creates linked nodes that all have the cluster map and are in sync. Slot 0 is the primary of the partition. */
  constructor(count: number, min: number) {
    this.addresses = Array.from({ length: count }, (_, slot) => `127.0.0.${slot + 1}:6234`);
    this.#incarnations = this.addresses.map(() => 0);
    this.nodes = this.addresses.map((_, slot) => new PlaneNode(this, slot, 0));
    let clusterMap = mapOf({ addresses: this.addresses, partitions: PARTITION + 1, replicas: count, min });
    for (const { slot, incarnation } of this.nodes)
      clusterMap = withMember(clusterMap, slot, { incarnation: hexOf(incarnation) });
    const slots = this.nodes.map(({ slot }) => slot);
    // The tests do not use the other partitions, so each has only one replica.
    for (let other = 0; other < PARTITION; other += 1)
      clusterMap = withPartition(clusterMap, other, { primary: 0, isr: [0], target: [0] });
    this.clusterMap = withPartition(clusterMap, PARTITION, {
      primary: 0,
      isr: slots,
      target: slots,
      eligible: [],
      locksFromMs: 0,
    });
    for (const node of this.nodes) node.learn(this.clusterMap);
    for (const one of slots) for (const other of slots) if (one < other) this.link(one, other);
    this.beat(3);
  }

  node(slot: number): PlaneNode {
    return this.nodes[slot] as PlaneNode;
  }

  get entry(): MapPartition {
    return this.clusterMap.partitions[PARTITION] as MapPartition;
  }

  /** The primary that the cluster map names. */
  get primary(): PartitionPrimary {
    const { primary } = this.node(this.entry.primary);
    if (primary === null) throw new Error('the epoch has not begun');
    return primary;
  }

  // ---- links

  link(one: number, other: number): void {
    for (const kind of ['control', 'bulk'] as const) {
      const ends = [one, other].map((slot) => ({ node: this.node(slot), channel: new RecordingChannel() }));
      const [first, second] = ends as [WireEnd, WireEnd];
      this.#wires.push({ kind, ends: [first, second] });
      first.node.linked(kind, second.node, first.channel);
      second.node.linked(kind, first.node, second.channel);
    }
  }

  /** Breaks all links of `slot`, or only those to `other`. Frames in flight are lost. */
  cut(slot: number, other = -1): void {
    const node = this.node(slot);
    const isCut = ({ ends }: Wire): boolean =>
      ends.some((end) => end.node === node) && (other < 0 || ends.some((end) => end.node.slot === other));
    const cut = this.#wires.filter(isCut);
    this.#wires = this.#wires.filter((wire) => !isCut(wire));
    for (const { ends } of cut) for (const { channel } of ends) channel.close();
  }

  /** Replaces the node with an empty one that has the same address and a new incarnation. */
  restart(slot: number): PlaneNode {
    this.cut(slot);
    const incarnation = (this.#incarnations[slot] as number) + 1;
    this.#incarnations[slot] = incarnation;
    const node = new PlaneNode(this, slot, incarnation);
    this.nodes[slot] = node;
    return node;
  }

  /** Delivers raw bytes as if `from` had sent them. Returns false if the receiver closes the link. */
  inject(kind: LinkKind, from: number, to: number, bytes: Uint8Array): boolean {
    const wire = this.#wires.find(
      (one) => one.kind === kind && one.ends.every(({ node }) => node.slot === from || node.slot === to),
    );
    const end = wire?.ends.find(({ node }) => node.slot === to);
    if (end === undefined) throw new Error('no such link');
    end.channel.receive(bytes);
    end.node.endTurn();
    return !end.channel.ending;
  }

  /** Delivers all frames in flight, and the replies to them. */
  settle(): void {
    for (let round = 0; round < ROUNDS_MAX; round += 1) {
      for (const node of this.nodes) if (!node.stopped) node.endTurn();
      let moved = false;
      for (const { ends, kind } of this.#wires) {
        if (kind === 'bulk' && this.holdsBulk) continue;
        moved = this.#carry(ends[0], ends[1]) || this.#carry(ends[1], ends[0]) || moved;
      }
      if (!moved) return;
    }
    throw new Error('it does not come to rest');
  }

  #carry(from: WireEnd, to: WireEnd): boolean {
    if (to.node.stopped) return false;
    const chunks = from.channel.take();
    for (const chunk of chunks) to.channel.receive(chunk);
    return chunks.length > 0;
  }

  // ---- time

  after(node: PlaneNode, afterMs: number, run: () => void): TimerHandle {
    const entry = { node, atMs: this.nowMs + afterMs, run };
    this.#timers.push(entry);
    return {
      cancel: (): void => {
        this.#timers = this.#timers.filter((other) => other !== entry);
      },
    };
  }

  /** Advances all nodes by `count` heartbeats, and runs the timers that are due. */
  beat(count = 1): void {
    for (let beat = 0; beat < count; beat += 1) {
      this.nowMs += HEARTBEAT_MS;
      const due = this.#timers.filter(({ atMs, node }) => atMs <= this.nowMs && !node.stopped);
      this.#timers = this.#timers.filter((entry) => !due.includes(entry));
      for (const { run } of due) run();
      for (const node of this.nodes) if (!node.stopped) node.tick();
      this.settle();
    }
  }

  // ---- the cluster map

  /** Sets the cluster map, and delivers it to the running nodes in `learners`, by default all. */
  decide(clusterMap: ClusterMap, learners: readonly number[] = this.nodes.map(({ slot }) => slot)): void {
    this.clusterMap = clusterMap;
    for (const slot of learners) if (!this.node(slot).stopped) this.node(slot).learn(clusterMap);
    this.settle();
  }

  apply(command: Command): string | null {
    const { clusterMap, refused } = applyCommand(this.clusterMap, command);
    this.decide(clusterMap);
    return refused;
  }

  /** Applies all proposals as the control plane would. Returns the rejection reason of each, or null. */
  decideProposed(): (string | null)[] {
    return this.proposed.splice(0).map((command) => this.apply(command));
  }

  /** Changes the partition's entry as the commander would. */
  change(changes: Partial<MapPartition>, learners?: readonly number[]): void {
    this.decide(withPartition(this.clusterMap, PARTITION, changes), learners);
  }
}
