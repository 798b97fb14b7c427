/** Runs a real node on fake channels and a manual clock, so that the fuzzer never waits for I/O or timers. */

import { ByteWriter } from '../../../src/base/byte-writer.ts';
import { hexOf } from '../../../src/base/bytes.ts';
import { Turn } from '../../../src/base/turn.ts';
import { InlineWorkers } from '../../../src/bulk/worker-pool.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { systemCrypto } from '../../../src/io/process/random.ts';
import { Node } from '../../../src/node/node.ts';
import { defaultSettings, type NodeSettings } from '../../../src/node/settings.ts';
import { encodeBootstrapSet, type Founder } from '../../../src/protocol/control-codec.ts';
import { PROTOCOL_VERSION } from '../../../src/protocol/limits.ts';
import { FNDC, FNDQ, RAPP } from '../../../src/protocol/opcode.ts';
import { RecordingChannel } from './channel.ts';
import { bytes, frame, number } from './frames.ts';
import { CountingRandom, FIRST_EPOCH, ManualTime } from './manual-time.ts';

export const CLUSTER = 'keyval';
export const PARTITIONS = 4;
/** The number of partitions in the three-node cluster, enough to make each node the primary of a partition. */
export const MEMBERS_PARTITIONS = 8;
export const ALONE = '127.0.0.1:6234';
/**
 * The addresses of the three-node cluster. The fuzzed node has the last address, so its peers connect to it and it
 * never opens a connection itself.
 */
export const MEMBERS: readonly string[] = ['127.0.0.1:6234', '127.0.0.2:6234', '127.0.0.3:6234'];

const settingsAlone: NodeSettings = {
  cluster: CLUSTER,
  address: ALONE,
  members: [ALONE],
  partitions: PARTITIONS,
  replicas: 3,
  secret: null,
  memoryBytesMax: 8 * 1024 * 1024,
  connectionsMax: 50,
  ...defaultSettings,
  version: '0.0.0',
} as NodeSettings;

export class FuzzedNode {
  readonly node: Node;
  readonly #time: ManualTime = new ManualTime();
  #endTurn: (() => void) | null = null;

  constructor(settings: Partial<NodeSettings> = {}) {
    const turn = new Turn((run) => {
      this.#endTurn = run;
    });
    this.node = new Node(
      { ...settingsAlone, partitions: settings.members === undefined ? PARTITIONS : MEMBERS_PARTITIONS, ...settings },
      {
        clock: this.#time,
        timers: this.#time,
        random: new CountingRandom(),
        crypto: systemCrypto,
        transport: { connect: () => Promise.reject(new Error('the fuzzed node opens no connections')) },
        log: { write: () => undefined },
        turn,
        processFacts: () => ({ pid: 1, cpuMicros: 0, residentBytes: 0 }),
        workers: new InlineWorkers(),
        disk: null,
        openBulkWriter: () => Promise.reject(new KeyvalError('KV_UNREACHABLE', 'this node has no client of its own')),
      },
    );
    this.node.start();
    this.advance(500);
  }

  connect(): RecordingChannel {
    const channel = new RecordingChannel();
    channel.handler = this.node.accept(channel);
    return channel;
  }

  endTurn(): void {
    const run = this.#endTurn;
    this.#endTurn = null;
    run?.();
  }

  /** Advances the clock, runs the timers that become due, and then the callbacks for the end of the event-loop turn. */
  advance(ms: number): void {
    this.#time.advance(ms);
    this.endTurn();
  }
}

// The functions below make a fuzzed node part of a cluster, by faking the messages of the other initial members. Those
// members do not actually run.

const CLUSTER_ID = 'c1c2c3c4c5c6c7c8';
/** The incarnation of both fake cluster members. An incarnation is the ID that a node picks at each process start. */
export const INCARNATION: Uint8Array = new Uint8Array(8).fill(1);

export function nodeIdOf(member: number): number {
  return 1001 + member;
}

/**
 * Returns the frames that make the fuzzed `node` bootstrap a three-node cluster. The frames appear to come from the
 * first of the two other members, which are faked.
 */
export function bootstrap({ node }: FuzzedNode): Uint8Array {
  const { settings: own, control, incarnation } = node.context;
  const founders = MEMBERS.map((address, member): Founder => {
    const isSelf = address === own.address;
    return {
      address,
      nodeId: isSelf ? control.nodeId : nodeIdOf(member),
      incarnation: hexOf(isSelf ? incarnation : INCARNATION),
      zone: '',
      role: 'data',
      isVolatile: false,
      mayVote: true,
      isMinAsked: false,
      protocolVersion: PROTOCOL_VERSION,
    };
  });
  const { minInSync: min, maxLeaseMs, onLoss, replicas, isNew } = own;
  const chosen = { replicas, min, maxLeaseMs, onLoss, isOnLossAsked: false, isNew };
  const settings = { clusterName: CLUSTER, partitions: MEMBERS_PARTITIONS, ...chosen };
  const set = new ByteWriter();
  encodeBootstrapSet(set, { clusterId: CLUSTER_ID, attempt: 1, foundedAtSeconds: FIRST_EPOCH, settings, founders });
  return bytes(frame(FNDQ, 0, set.finish()), frame(FNDC, 0, Buffer.from(CLUSTER_ID, 'hex')));
}

/** Returns the Raft append frame with which the first fake peer, acting as leader, turns on key eviction at `node`. */
export function enableEviction({ node }: FuzzedNode, policy: 'lru' | 'ttl'): Uint8Array {
  const command = bytes(JSON.stringify(['settings', '', '', '', '', '', '', policy]));
  const [term, previousIndex, previousTerm] = [2, 1, 1];
  const header = [nodeIdOf(0), node.context.control.nodeId, term, previousIndex, previousTerm, previousIndex + 1];
  const entry = bytes(number(6, term), 1, number(4, command.length), command);
  return frame(RAPP, 0, ...header.map((field) => number(6, field)), number(4, 1), entry);
}
