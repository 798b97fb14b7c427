/**
 * Fuzzes a node of a three-node cluster with arbitrary bytes from an authenticated peer, on the connection for control
 * messages or the one for bulk data. The node must not throw or fail an assertion, and its replies must be well-formed.
 * Both other members are connected, and a client has writes in flight. A peer reconnects if its connection is closed.
 */
import { BucketDigest } from '../../../src/keyspace/bucket-digest.ts';
import { QUESTION } from '../../../src/node/replication/base-offers.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { BeatFlag, CAPACITY_UNLIMITED, HEALTH_LINKS, SnapStatus } from '../../../src/protocol/peer-codec.ts';
import { attach, getk, write } from '../../../test/helpers/bodies.ts';
import { mustHold, type Target } from '../target.ts';
import type { RecordingChannel } from '../world/channel.ts';
import { bytes, frame, number } from '../world/frames.ts';
import {
  bootstrap,
  enableEviction,
  FuzzedNode,
  INCARNATION,
  MEMBERS,
  MEMBERS_PARTITIONS,
} from '../world/fuzzed-node.ts';
import { FIRST_EPOCH } from '../world/manual-time.ts';
import { helloOfPeer } from './login.ts';
import { readReplies } from './reply-layout.ts';
import { ATTACHMENT, HELO, SESSION } from './requests.ts';

const SELF = MEMBERS[2] as string;
const LIFE = 40;
/**
 * The timestamp that the fuzzed node sends when it asks its peers for a lease to serve reads. The fake peers grant the
 * lease by sending the same timestamp back.
 */
const REQUESTED_MICROS = 700_000;
/**
 * The connections from the two fake peers. The first byte of a fuzz input selects the connection on which the node
 * receives it. Role 1 is for control messages, and role 2 for bulk data.
 */
const LINKS = [
  { member: 0, role: 1 },
  { member: 0, role: 2 },
  { member: 1, role: 1 },
  { member: 1, role: 2 },
] as const;

class Cluster {
  readonly node: FuzzedNode = new FuzzedNode({ address: SELF, members: MEMBERS });
  readonly #links: RecordingChannel[];
  readonly #client: RecordingChannel;

  constructor() {
    this.#links = LINKS.map((_, index) => this.#connect(index));
    this.#client = this.node.connect();
    this.#client.receive(HELO);
    this.#links[0]?.receive(bootstrap(this.node));
    this.node.advance(200);
    mustHold(
      this.node.node.context.primaries.some((primary) => primary !== null),
      'the fuzzed node is a member',
    );
    this.#beat();
    this.#acknowledgeAll(1);
    this.#attach();
    this.#acknowledgeAll(2);
    this.#write();
  }

  #connect(index: number): RecordingChannel {
    const channel = this.node.connect();
    const { member, role } = LINKS[index] as (typeof LINKS)[number];
    channel.receive(frame(op.HELO, 0, helloOfPeer(role, member)));
    // A new cluster serves requests only after every member has sent its options (OPTS) on its control connection.
    if (role === 1) channel.receive(frame(op.OPTS, 0, '{"store":"none"}'));
    this.node.endTurn();
    channel.take();
    return channel;
  }

  /** Sends the heartbeats with which both peers grant the read leases that the fuzzed node has requested. */
  #beat(): void {
    const health = [number(6, CAPACITY_UNLIMITED), new Uint8Array(HEALTH_LINKS)];
    const beat = [INCARNATION, BeatFlag.health, number(4, 1), number(6, 1), number(6, REQUESTED_MICROS), ...health];
    for (const index of [0, 2]) this.#links[index]?.receive(frame(op.BEAT, 0, ...beat));
    this.node.endTurn();
  }

  /**
   * Makes both fake peers acknowledge the fuzzed node's log entries up to number `operation`, in all its partitions.
   */
  #acknowledgeAll(operation: number): void {
    const { primaries } = this.node.node.context;
    const own = primaries.flatMap((primary, partition) => (primary === null ? [] : [partition]));
    const epoch = number(4, FIRST_EPOCH);
    const records = own.map((partition) => bytes(number(2, partition), 0, epoch, epoch, number(4, operation)));
    for (const index of [0, 2]) this.#links[index]?.receive(frame(op.ACKN, 0, INCARNATION, ...records));
    this.node.endTurn();
  }

  #attach(): void {
    for (let partition = 0; partition < MEMBERS_PARTITIONS; partition += 1)
      this.#client.receive(frame(op.ATCH, 1 + partition, attach({ partition, session: SESSION })));
    this.node.endTurn();
  }

  /**
   * Sends client writes and reads to the fuzzed node, which is the primary for some of the keys and forwards the
   * others. Every second key has a TTL.
   */
  #write(): void {
    for (const [index, key] of ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h'].entries()) {
      const span = index % 2 === 0 ? 0 : 600_000;
      const body = write({ attachment: ATTACHMENT, key, sequence: 1 + index, lowestUnanswered: 1, span, payload: 'v' });
      this.#client.receive(bytes(frame(op.PUTK, 10 + index, body), frame(op.GETK, 30 + index, getk(key))));
    }
    this.node.endTurn();
  }

  /** Turns eviction on. The constructor cannot do so, because Raft applies the setting asynchronously. */
  async enableEviction(policy: 'lru' | 'ttl'): Promise<void> {
    await this.send(0, enableEviction(this.node, policy));
    this.node.advance(0);
    mustHold(this.node.node.dataPlane.evictor.isOn, 'eviction is on');
  }

  async send(link: number, input: Uint8Array): Promise<void> {
    this.node.node.context.touch();
    let channel = this.#links[link] as RecordingChannel;
    if (channel.ending || channel.closed) {
      channel.close();
      channel = this.#connect(link);
      this.#links[link] = channel;
    }
    channel.receive(input);
    this.node.endTurn();
    for (let round = 0; round < 4; round += 1) await null;
    this.node.endTurn();
    for (const one of this.#links) readReplies(one.take());
    // Discard the replies to the client unchecked: the node forwards its peers' replies, which may be malformed.
    this.#client.take();
    mustHold(!this.#client.ending, 'frames from a peer do not close the connection of a client');
  }
}

/**
 * Returns seed inputs with the messages in which peers compare checksums of their keys before a snapshot transfer, and
 * report how far they have written to the durable store (S36).
 */
function storeSeeds(): Uint8Array[] {
  const epoch = number(4, FIRST_EPOCH);
  return LINKS.flatMap((_, link) =>
    Array.from({ length: MEMBERS_PARTITIONS }, (_, id) => {
      const partition = number(2, id);
      const question = bytes(partition, epoch, number(4, QUESTION));
      return bytes(
        link,
        frame(op.SNAP, 0, question),
        frame(op.SNPD, 0, question, SnapStatus.more, number(4, 1), new BucketDigest(8).encode()),
        frame(op.STOR, 0, 1, partition, epoch, number(6, 2), epoch, number(4, 2)),
      );
    }),
  );
}

/**
 * Returns seed inputs for each partition, in which a peer acknowledges a write and then sends the messages that
 * coordinate key eviction (C34, C38).
 */
function evictionSeeds(): Uint8Array[] {
  const epoch = number(4, FIRST_EPOCH);
  return Array.from({ length: MEMBERS_PARTITIONS }, (_, id) => {
    const partition = number(2, id);
    const evict = (size: number): Uint8Array => frame(op.EVCT, 0, partition, epoch, number(4, 3), number(4, size));
    const acknowledgement = frame(op.ACKN, 0, INCARNATION, partition, 0, epoch, epoch, number(4, 3));
    const byUse = frame(op.EVCT, 0, partition, epoch, number(4, 3), number(4, 1), number(4, 1000));
    const hints = [frame(op.IDLE, 0, partition, epoch, number(4, 1000)), frame(op.USED, 0, 'key')];
    return [bytes(2, acknowledgement), bytes(0, acknowledgement, ...hints, byUse, evict(1), evict(2 ** 32 - 1))];
  }).flat();
}

export function peerTarget(seeds: readonly Uint8Array[]): Target {
  let cluster: Cluster | null = null;
  let turns = 0;
  return {
    name: 'peer',
    framesFrom: 1,
    inputBytesMax: 4096,
    inputsPerLife: LIFE,
    seeds: [...evictionSeeds(), ...seeds.map((seed) => bytes(0, seed)), ...storeSeeds()],
    words: [
      INCARNATION,
      number(4, FIRST_EPOCH),
      number(4, FIRST_EPOCH + 1),
      ...[1, 2, 3, 4, 5].map((n) => number(4, n)),
    ],
    reset: () => {
      turns = 0;
      cluster = new Cluster();
    },
    run: async (input) => {
      if (turns === 0) await (cluster as Cluster).enableEviction(input.length % 2 === 0 ? 'lru' : 'ttl');
      turns += 1;
      if (turns % 16 === 0) (cluster as Cluster).node.advance(turns % 64 === 0 ? 1000 : 100);
      return (cluster as Cluster).send((input[0] ?? 0) % LINKS.length, input.subarray(1));
    },
  };
}
