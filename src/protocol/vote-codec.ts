/**
 * Encodes and decodes the Paxos votes with which nodes agree on a new cluster under `--expect`
 * (node/control/bootstrap-vote.ts). Until a cluster exists, each node saves its vote in its state directory and sends
 * it to the other nodes.
 *
 *   FNDV   expected u8 | flags u8 (1: decided) | founder (the sender) | settings | vote
 *   vote   "KVBALLOT" | promised ballot | flags u8 (1: a proposal was accepted) | accepted ballot | bootstrap set
 *   ballot round u32 | node u48
 *
 * control-codec.ts describes the layouts of founder, settings and bootstrap set.
 */
import type { ByteReader } from '../base/byte-reader.ts';
import {
  type BootstrapSet,
  type BootstrapSettings,
  decodeExactly,
  encodeBootstrapSet,
  encodeFounder,
  type Fields,
  type Founder,
  readBootstrapSet,
  readFounder,
  readSettings,
  writeSettings,
} from './control-codec.ts';

/** A Paxos ballot number. Ballots are ordered by round and then by node id. */
export interface Ballot {
  readonly round: number;
  /** The id of the node that may make a proposal in this ballot. */
  readonly nodeId: number;
}

export interface Accepted {
  readonly ballot: Ballot;
  readonly set: BootstrapSet;
}

export interface Vote {
  /** The highest ballot that this node has promised. It rejects proposals from lower ballots. */
  readonly promised: Ballot;
  readonly accepted: Accepted | null;
}

/** The message that a node sends to the other nodes while they vote on bootstrapping a cluster. */
export interface VoteMessage {
  /** The number of initial members, from the sender's `--expect`. */
  readonly expected: number;
  /** True if a quorum has accepted the proposal in `vote`, which makes that proposal the cluster. */
  readonly isDecided: boolean;
  readonly self: Founder;
  readonly settings: BootstrapSettings;
  readonly vote: Vote;
}

/**
 * The magic prefix of a saved vote. It distinguishes a vote from a saved promise, which starts with a random cluster
 * id.
 */
const MAGIC: Uint8Array = new TextEncoder().encode('KVBALLOT');
const FLAG = 1;

export function encodeVote(fields: Fields, { promised, accepted }: Vote): void {
  fields.bytes(MAGIC, 0, MAGIC.length);
  writeBallot(fields, promised);
  fields.u8(accepted === null ? 0 : FLAG);
  if (accepted === null) return;
  writeBallot(fields, accepted.ballot);
  encodeBootstrapSet(fields, accepted.set);
}

export function encodeVoteMessage(fields: Fields, { expected, isDecided, self, settings, vote }: VoteMessage): void {
  fields.u8(expected);
  fields.u8(isDecided ? FLAG : 0);
  encodeFounder(fields, self);
  writeSettings(fields, settings);
  encodeVote(fields, vote);
}

/** Decodes a saved bootstrap vote. Returns null if the bytes are not a valid vote. */
export function decodeVote(bytes: Uint8Array): Vote | null {
  return decodeExactly(bytes, 0, bytes.length, readVote);
}

export function decodeVoteMessage(bytes: Uint8Array, start: number, end: number): VoteMessage | null {
  return decodeExactly(bytes, start, end, (reader) => {
    const expected = reader.u8();
    const isDecided = (reader.u8() & FLAG) !== 0;
    const self = readFounder(reader);
    const settings = readSettings(reader);
    const vote = readVote(reader);
    return vote === null ? null : { expected, isDecided, self, settings, vote };
  });
}

function readVote(reader: ByteReader): Vote | null {
  const mark = reader.bytes(MAGIC.length);
  if (mark.length !== MAGIC.length || mark.some((byte, at) => byte !== MAGIC[at])) return null;
  const promised = readBallot(reader);
  if ((reader.u8() & FLAG) === 0) return { promised, accepted: null };
  const ballot = readBallot(reader);
  const set = readBootstrapSet(reader);
  return set === null ? null : { promised, accepted: { ballot, set } };
}

function writeBallot(fields: Fields, { round, nodeId }: Ballot): void {
  fields.u32(round);
  fields.u48(nodeId);
}

function readBallot(reader: ByteReader): Ballot {
  return { round: reader.u32(), nodeId: reader.u48() };
}
