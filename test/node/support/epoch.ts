/** One epoch of a partition, with a cluster map and peers whose state the test controls. */
import type { ClusterMap, MapPartition } from '../../../src/cluster/cluster-map.ts';
import type { Command } from '../../../src/cluster/commands.ts';
import type { Connection } from '../../../src/node/connection/connection.ts';
import type { ReplyTarget } from '../../../src/node/connection/reply.ts';
import { Uploads } from '../../../src/node/connection/uploads.ts';
import type { NodeContext } from '../../../src/node/context.ts';
import type { PartitionPrimary } from '../../../src/node/partition/partition-primary.ts';
import { Peer } from '../../../src/node/peers/peer.ts';
import { mapOf, withPartition } from '../../helpers/cluster-maps.ts';
import { ManualTurn } from '../../helpers/manual-turn.ts';
import { Caller } from './caller.ts';
import { contextOf } from './context.ts';
import { EPOCH, PARTITION, PartitionWorld } from './partition.ts';

export class EpochSubject {
  readonly world: PartitionWorld;
  /** The context of this node, which is in slot 0. */
  readonly context: NodeContext;
  readonly turn: ManualTurn = new ManualTurn();
  /** The peers by slot. Slot 0 is this node, and therefore null. */
  readonly peers: (Peer | null)[];
  /** The frames that each peer was sent over its control link and its bulk link, by slot. */
  readonly controls: readonly Caller[];
  readonly bulks: readonly Caller[];
  readonly proposed: Command[] = [];
  readonly reports: (readonly number[])[] = [];
  /** The message IDs of the requests that were dispatched again. */
  readonly again: number[] = [];
  /** Whether a change of the in-sync set is pending. */
  proposing = false;

  constructor({ others = 2, min = 2 }: { readonly others?: number; readonly min?: number } = {}) {
    this.world = new PartitionWorld({ backups: others });
    const slots = Array.from({ length: others + 1 }, (_, slot) => slot);
    const addresses = slots.map((slot) => `127.0.0.${slot + 1}:6234`);
    const clusterMap = mapOf({ addresses, partitions: PARTITION + 1, replicas: others + 1, min });
    const entry = { epoch: EPOCH, primary: 0, isr: slots, target: slots, eligible: [] };
    this.controls = slots.map(() => new Caller());
    this.bulks = slots.map(() => new Caller());
    this.peers = slots.map((slot) => (slot === 0 ? null : this.#peer(slot, addresses[slot] as string)));
    this.context = this.#context(withPartition(clusterMap, PARTITION, entry));
  }

  #context(clusterMap: ClusterMap): NodeContext {
    const subject = this;
    const anyPeerOf = (slot: number): Peer | null => this.peers[slot] ?? null;
    return contextOf({
      get nowMs() {
        return subject.world.nowMs;
      },
      clusterMap,
      get primaries() {
        return subject.primaries;
      },
      ports: { turn: this.turn.turn },
      control: { propose: (command) => void this.proposed.push(command) },
      members: { self: 0, anyPeerOf, peerOf: (slot) => (anyPeerOf(slot)?.isNamed ? anyPeerOf(slot) : null) },
    });
  }

  #peer(slot: number, name: string): Peer {
    const peer = new Peer(slot - 1, name, { host: name, port: 6234 }, new Uploads(1, () => true));
    // The peer applies every cluster map change immediately.
    peer.settledVersion = Number.MAX_SAFE_INTEGER;
    peer.slot = slot;
    peer.isNamed = true;
    peer.state = 'up';
    peer.heardAtMs = this.world.nowMs;
    peer.control = { frames: (this.controls[slot] as Caller).frames } as Partial<Connection> as Connection;
    peer.bulk = { frames: (this.bulks[slot] as Caller).frames } as Partial<Connection> as Connection;
    return peer;
  }

  get clusterMap(): ClusterMap {
    return this.context.clusterMap as ClusterMap;
  }

  get nowMs(): number {
    return this.world.nowMs;
  }

  get primary(): PartitionPrimary {
    return this.world.primary;
  }

  get primaries(): (PartitionPrimary | null)[] {
    const primaries = new Array<PartitionPrimary | null>(PARTITION + 1).fill(null);
    if (!this.world.primary.ended) primaries[PARTITION] = this.world.primary;
    return primaries;
  }

  get entry(): MapPartition {
    return this.clusterMap.partitions[PARTITION] as MapPartition;
  }

  /** Changes the partition's entry in the cluster map, and updates the followers as the node would. */
  change(changes: Partial<MapPartition>): void {
    this.context.clusterMap = withPartition(this.clusterMap, PARTITION, changes);
    for (const follower of this.primary.primary.followers) {
      follower.inSync = this.entry.isr.includes(follower.member);
      follower.proposed = false;
    }
    this.primary.advance();
  }

  peer(slot: number): Peer {
    return this.peers[slot] as Peer;
  }

  /** Marks the peer as unresponsive. */
  silence(slot: number): void {
    this.peer(slot).state = 'silent';
  }

  /** Breaks the links to the peer. */
  cut(slot: number): void {
    const peer = this.peer(slot);
    peer.control = null;
    peer.bulk = null;
    peer.lostAtMs = this.nowMs;
    peer.state = 'connecting';
  }

  /** Returns the commands that were proposed since the last call. */
  takeProposed(): Command[] {
    return this.proposed.splice(0);
  }

  // ---- callbacks for the components under test

  readonly report = (_: PartitionPrimary, unreachable: readonly number[]): void => {
    this.reports.push(unreachable);
  };

  readonly isProposing = (): boolean => this.proposing;

  readonly handleAgain = (_to: ReplyTarget, _opcode: number, messageId: number): void => {
    this.again.push(messageId);
  };
}
