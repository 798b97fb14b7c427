/** The records that the replicator encodes for one follower and copies for the others. */
import test from 'ava';
import { viewOf } from '../../../src/base/bytes.ts';
import type { NodeContext } from '../../../src/node/context.ts';
import type { PartitionPrimary } from '../../../src/node/partition/partition-primary.ts';
import type { LargeWrites } from '../../../src/node/replication/large-writes.ts';
import { Replicator } from '../../../src/node/replication/replicator.ts';
import { DecodeStatus, FrameDecoder } from '../../../src/protocol/frame-decoder.ts';
import { FrameWriter } from '../../../src/protocol/frame-writer.ts';
import { FRAME_LENGTH_MAX } from '../../../src/protocol/limits.ts';
import * as codec from '../../../src/protocol/peer-codec.ts';
import { FollowerState } from '../../../src/replication/follower.ts';
import type { EntryLocation } from '../../../src/replication/replication-log.ts';
import { ManualTurn } from '../../helpers/manual-turn.ts';

const ENTRIES = 4;
const PARTITIONS = [0, 1, 2, 3, 4, 5];

/** Creates a partition whose followers have received `sent` entries. It counts the entries that are encoded. */
function partitionOf(id: number, bytes: number, sent: readonly number[]) {
  const entries = Array.from({ length: ENTRIES }, (_, position) => Buffer.alloc(bytes, `<${id}:${position}>`));
  const followers = sent.map((count, member) => ({ member, sent: count, state: FollowerState.following }));
  const log = {
    first: 0,
    next: ENTRIES,
    encoded: 0,
    locate(position: number, into: EntryLocation): void {
      const data = entries[position] as Buffer;
      Object.assign(into, { data, view: viewOf(data), start: 0, end: bytes, epoch: 1, operation: position });
      log.encoded += 1;
    },
  };
  const primary = { followers, epoch: 1, commit: 0, commitOperation: 0 };
  return { id, entries, log, primary, holders: new Map(), advance: () => undefined };
}

/** Sends the partitions' entries in one turn, and returns the batches of each follower. */
function send(partitions: readonly ReturnType<typeof partitionOf>[]): string[][][] {
  const { turn } = new ManualTurn();
  const peers = [0, 1, 2].map(() => ({ control: { frames: new FrameWriter(turn, { flush: () => undefined }) } }));
  const members = { peerOf: (member: number) => peers[member] };
  const context = { incarnation: new Uint8Array(codec.PEER_RECORDS), ports: { turn }, peers, members };
  const replicator = new Replicator(context as unknown as NodeContext, {} as LargeWrites);
  for (const partition of partitions) replicator.replicate(partition as unknown as PartitionPrimary);
  replicator.endOfTurn();
  return peers.map(({ control }) => batchesIn(control.frames));
}

function batchesIn(frames: FrameWriter): string[][] {
  const bytes = Buffer.from(frames.buffer.subarray(0, frames.length));
  const decoder = new FrameDecoder(FRAME_LENGTH_MAX);
  const batches: string[][] = [];
  for (decoder.push(bytes); decoder.next() === DecodeStatus.frame;) {
    const records: string[] = [];
    for (let rest = bytes.subarray(decoder.bodyStart + codec.PEER_RECORDS, decoder.bodyEnd); rest.length > 0;) {
      const end = 4 + rest.readUInt32BE(codec.RECORD_LENGTH);
      const entry = rest.subarray(codec.RECORD_KIND, end);
      records.push(
        `${rest.readUInt16BE(codec.RECORD_PARTITION)} ${rest.readUInt32BE(codec.RECORD_OPERATION)} ${entry}`,
      );
      rest = rest.subarray(end);
    }
    batches.push(records);
  }
  return batches;
}

const POSITIONS: Record<string, (partition: number) => number[]> = {
  'equal log positions': () => [0, 0, 0],
  'different log positions': () => [0, 2, 0],
  'positions that vary between partitions': (id) => (id % 2 === 0 ? [0, ENTRIES, 3] : [1, 1, 1]),
};

// With the larger sizes, a batch ends within a partition's records or with the last of them.
for (const [positions, sentOf] of Object.entries(POSITIONS))
  for (const bytes of [31, 1001, 20_000, 22_000, 27_000, 33_000])
    test(`followers at ${positions} receive exactly their records of ${bytes} bytes`, (t) => {
      const partitions = PARTITIONS.map((id) => partitionOf(id, bytes, sentOf(id)));
      const received = send(partitions);
      for (const [member, batches] of received.entries()) {
        const expected = partitions.flatMap(({ id, entries }) =>
          entries.map((entry, position) => `${id} ${position} ${entry}`).slice(sentOf(id)[member]),
        );
        t.true(batches.flat().join() === expected.join(), `follower ${member}`);
      }
      t.is((received[0] as string[][]).length > 1, bytes >= 20_000);
      t.true(partitions.every(({ primary }) => primary.followers.every(({ sent }) => sent === ENTRIES)));
    });

test('the records for followers at equal log positions are encoded once if their batches are open', (t) => {
  const second = partitionOf(1, 31, [0, 0, 0]);
  send([partitionOf(0, 31, [0, 0, 0]), second]);
  t.is(second.log.encoded, ENTRIES);
});
