/**
 * Bootstraps a cluster for a fuzzed node by faking the messages of the other initial members, which do not actually
 * run.
 */
import { ByteWriter } from '../../../src/base/byte-writer.ts';
import { hexOf } from '../../../src/base/bytes.ts';
import { encodeBootstrapSet, type Founder } from '../../../src/protocol/control-codec.ts';
import { PROTOCOL_VERSION } from '../../../src/protocol/limits.ts';
import { FNDC, FNDQ, RAPP } from '../../../src/protocol/opcode.ts';
import { bytes, frame, number } from './frames.ts';
import { CLUSTER, type FuzzedNode, MEMBERS, MEMBERS_PARTITIONS } from './fuzzed-node.ts';
import { FIRST_EPOCH } from './manual-time.ts';

const CLUSTER_ID = 'c1c2c3c4c5c6c7c8';
/** The incarnation of both faked members. */
export const INCARNATION: Uint8Array = new Uint8Array(8).fill(1);

export function nodeIdOf(member: number): number {
  return 1001 + member;
}

/** Returns the control frames with which the first member makes `node` bootstrap a cluster of all three members. */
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

/** Returns the Raft frame with which the first member, as the commander, commits the setting `eviction`. */
export function enableEviction({ node }: FuzzedNode, policy: 'lru' | 'ttl'): Uint8Array {
  const command = bytes(JSON.stringify(['settings', '', '', '', '', '', '', policy]));
  const [term, previousIndex, previousTerm] = [2, 1, 1];
  const header = [nodeIdOf(0), node.context.control.nodeId, term, previousIndex, previousTerm, previousIndex + 1];
  const entry = bytes(number(6, term), 1, number(4, command.length), command);
  return frame(RAPP, 0, ...header.map((field) => number(6, field)), number(4, 1), entry);
}
