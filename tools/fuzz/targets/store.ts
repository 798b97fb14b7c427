/**
 * Fuzzes four persistence formats: the messages that nodes exchange about the durable store (STOR), journal records,
 * the files in which a stopping node saves keys that it could not write to the store, and imported rows (PUTS). The
 * first byte of an input selects the format.
 */

import { isDeepStrictEqual } from 'node:util';
import { crc32 } from 'node:zlib';
import { Turn } from '../../../src/base/turn.ts';
import { WireRowWriter } from '../../../src/base/wire-rows.ts';
import type { RescueFolder } from '../../../src/durable/rescue-port.ts';
import { type BatchPart, StoreError } from '../../../src/durable/store-port.ts';
import { RowReader, RowWriter } from '../../../src/durable/stored-rows.ts';
import { JournalChanges } from '../../../src/io/store/journal-changes.ts';
import { decodeRecords, encodeRecord, recordBytes } from '../../../src/io/store/journal-format.ts';
import { NetChanges } from '../../../src/io/store/net-changes.ts';
import { decodeMessage, type StoreMessage, sendMessage } from '../../../src/node/durable/messages.ts';
import { encodeRescue, RescueReader } from '../../../src/node/durable/rescue-format.ts';
import type { Peer } from '../../../src/node/peers/peer.ts';
import { FrameWriter } from '../../../src/protocol/frame-writer.ts';
import { isRowsPayload, PutMode, rowsIn } from '../../../src/protocol/put-rows-codec.ts';
import { mustHold, STATELESS, type Target } from '../target.ts';
import { bytes, number, type PlainFrame, readStream } from '../world/frames.ts';

interface Format {
  seeds(): Uint8Array[];
  run(input: Uint8Array): Promise<void> | void;
}

const MARK = { cluster: 'c', epoch: 7, operation: 1, position: 1, logMs: 1, unixMs: 1, keys: 0, refused: 0 };
/**
 * The header fields of the fuzzed journal file. A journal alternates between the two halves of its file, and an even
 * `generation` selects the first half, so the records start at the beginning of the file.
 */
const GENERATION = { id: 5, generation: 2, previousBytes: 0 };
/**
 * The size of a journal record's header fields that the fuzz target computes instead of taking them from the input: the
 * CRC, the journal's ID and generation number, and the record's length.
 */
const RECORD_PREFIX_BYTES = 18;

const formats: readonly Format[] = [
  { seeds: messageSeeds, run: checkMessage },
  { seeds: journalSeeds, run: checkJournalRecord },
  { seeds: rescueSeeds, run: checkRescueFile },
  { seeds: packedRowSeeds, run: checkPackedRows },
];

export function storeTarget(): Target {
  return {
    ...STATELESS,
    name: 'store',
    seeds: formats.flatMap((format, index) => format.seeds().map((seed) => bytes(index, seed))),
    run: async (input) => (formats[(input[0] ?? 0) % formats.length] as Format).run(input.slice(1)),
  };
}

// ── the messages that nodes exchange about the durable store ──

const frames = new FrameWriter(new Turn(() => undefined), { flush: () => undefined });

function encodeMessage(message: StoreMessage): Uint8Array {
  frames.length = 0;
  sendMessage({ control: { frames } } as Peer, message);
  return (readStream(frames.buffer.subarray(0, frames.length), 2 ** 24).frames[0] as PlainFrame).body;
}

function messageSeeds(): Uint8Array[] {
  const held = { epoch: 7, operation: 2, firstEpoch: 7, lastChange: 2 };
  const messages: StoreMessage[] = [
    { kind: 'marks', rows: [[0, 7, 2, 7, 2]] },
    { kind: 'final-commits', rows: [[0, 7, 2]] },
    { kind: 'stops', rows: [{ partition: 0, held, rescued: null, problem: null }] },
  ];
  return messages.map(encodeMessage);
}

function checkMessage(body: Uint8Array): void {
  const message = decodeMessage(body);
  if (message === null) return;
  // Compare as JSON, so that -0 and 0 count as equal: a message that is encoded as JSON loses the sign.
  const isSame = JSON.stringify(decodeMessage(encodeMessage(message))) === JSON.stringify(message);
  mustHold(isSame, 'a store message survives a round trip');
}

// ── journal records, and the files in which a stopping node saves keys that it could not write to the store ──

function storedRows(): Uint8Array {
  const rows = new RowWriter();
  rows.removal(bytes('gone'), 0, 4);
  rows.entry(bytes('key'), 0, 3, bytes('value'), 0, 5, 7, 2, 0);
  return rows.take();
}

function journalSeeds(): Uint8Array[] {
  const [cluster, rows] = [bytes(MARK.cluster), storedRows()];
  const part: Pick<BatchPart, 'partition' | 'from' | 'to'> = {
    partition: 0,
    from: MARK,
    to: { ...MARK, operation: 2 },
  };
  const record = new Uint8Array(recordBytes(cluster, 1, rows.length));
  encodeRecord(record, GENERATION, cluster, [part as BatchPart], [rows]);
  return [record.subarray(RECORD_PREFIX_BYTES)];
}

/** Decodes `rest` as a journal record. A valid header and checksum are added, so that the decoder gets past them. */
async function checkJournalRecord(rest: Uint8Array): Promise<void> {
  const { id, generation } = GENERATION;
  const checked = bytes(number(6, id), number(4, generation), number(4, RECORD_PREFIX_BYTES + rest.length), rest);
  const file = Buffer.from(bytes(number(4, crc32(checked)), checked));
  const changes = new JournalChanges([{ partition: 0, writerEpoch: 0, writer: '', mark: MARK }]);
  for (const record of decodeRecords(file, GENERATION).records) changes.add(record);
  for (const net = new NetChanges(changes.chunksOf(0)); !net.isDone;) net.next();
  await new NetChanges(changes.chunksOf(0)).overlay(
    async () => undefined,
    (page) => {
      for (const row = new RowReader(page); row.next();)
        mustHold(row.end <= page.length, 'the journal yields only complete rows');
    },
  );
}

function rescueSeeds(): Uint8Array[] {
  const parts = [{ partition: 0, firstEpoch: 7, since: null, lastChange: 1, mark: MARK }];
  return [bytes(...encodeRescue({ cluster: 'c', partitions: 1, version: '0', parts }, () => [storedRows()]))];
}

async function checkRescueFile(file: Uint8Array): Promise<void> {
  const folder: Pick<RescueFolder, 'read' | 'pathOf'> = {
    read: async (_name, offset, length) => file.subarray(offset, offset + length),
    pathOf: (name) => name,
  };
  const reader = new RescueReader(folder as RescueFolder, 'rescue');
  try {
    for (const _ of (await reader.readHeader()).parts)
      for await (const page of reader.readSection())
        mustHold(isDeepStrictEqual(page, storedRows()), 'a damaged page of a rescue file is rejected');
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
  }
}

// ── the binary rows of a bulk import request ──

function packedRowSeeds(): Uint8Array[] {
  const rows = new WireRowWriter();
  rows.append(bytes('keyvalue'), 0, 3, 8, 0);
  rows.append(bytes('empty'), 0, 5, 5, 1000);
  return [bytes(PutMode.overwrite, rows.take())];
}

function checkPackedRows(payload: Uint8Array): void {
  if (!isRowsPayload(payload, 0, payload.length)) return;
  const copy = new WireRowWriter();
  for (const row = rowsIn(payload, 0, payload.length); row.next();) {
    const at = copy.begin(row.key.length, row.value.length, row.ttlMs, row.epoch, row.operation);
    copy.bytes.set(bytes(row.key, row.value), at);
  }
  mustHold(isDeepStrictEqual(bytes(payload[0] as number, copy.take()), payload), 'packed rows survive a round trip');
}
