/**
 * Records how far this node has applied each partition in the progress file. After a restart, this shows how many
 * writes a load from the store is missing (S21). Numbers are big-endian:
 *
 *     count u16 | (partition u16 | epoch u32 | operation u32 | last change u48 | log ms u48 | Unix ms u48) × count | CRC-32
 *
 * After a graceful shutdown, a `StopRecord` follows.
 */

import { crc32 } from 'node:zlib';
import * as v from 'valibot';
import { ByteReader } from '../../base/byte-reader.ts';
import { concatBytes, readU16, readU32, writeU16, writeU32, writeU48 } from '../../base/bytes.ts';
import { bytesOfJson, jsonOfBytes } from '../../cluster/json-fields.ts';
import type { Reached } from '../../cluster/load-choice.ts';
import type { LogEnd } from '../../cluster/stop-reports.ts';
import type { ProgressFile } from '../../durable/store-port.ts';
import type { DurablePartition } from './durable-partition.ts';
import { logEndSchema } from './messages.ts';
import type { WrittenRescue } from './rescue-writer.ts';

const ROW_BYTES = 28;

export class Progress {
  /** The record that an earlier run of this node wrote when it shut down gracefully, or null if there is none. */
  readonly stopRecord: StopRecord | null = null;
  readonly #file: ProgressFile | undefined;
  readonly #reached: Map<number, Reached> = new Map();

  /** Reads the progress that the previous run recorded. A truncated or corrupt file is treated as empty. */
  constructor(file: ProgressFile | undefined) {
    this.#file = file;
    const bytes = file?.read() ?? new Uint8Array(0);
    const end = bytes.length < 2 ? 0 : 2 + readU16(bytes, 0) * ROW_BYTES;
    if (bytes.length < end + 4 || readU32(bytes, end) !== crc32(bytes.subarray(0, end))) return;
    this.stopRecord = decodeStopRecord(bytes.subarray(end + 4));
    for (const rows = new ByteReader(bytes, 2, end); rows.remaining > 0;) {
      this.#reached.set(rows.u16(), {
        epoch: rows.u32(),
        operation: rows.u32(),
        position: rows.u48(),
        logMs: rows.u48(),
        unixMs: rows.u48(),
      });
    }
  }

  of(partition: number): Reached | null {
    return this.#reached.get(partition) ?? null;
  }

  /**
   * Records the current progress of the given partitions and rewrites the file. The entries of all other partitions are
   * retained.
   */
  record(partitions: readonly DurablePartition[]): void {
    if (partitions.length === 0) return;
    for (const one of partitions) {
      const { appliedEpoch: epoch, appliedOperation: operation } = one.replica.state;
      this.#reached.set(one.id, {
        epoch,
        operation,
        position: one.notes.lastChange,
        logMs: one.logTimeMs(),
        unixMs: one.confirmedUnixMs(),
      });
    }
    this.#file?.write(this.#encode());
  }

  recordStop(record: StopRecord): void {
    this.#file?.write(concatBytes(this.#encode(), encodeStopRecord(record)));
  }

  #encode(): Uint8Array {
    const bytes = new Uint8Array(2 + this.#reached.size * ROW_BYTES + 4);
    writeU16(bytes, 0, this.#reached.size);
    let at = 2;
    this.#reached.forEach(({ epoch, operation, position, logMs, unixMs }, partition) => {
      writeU16(bytes, at, partition);
      writeU32(bytes, at + 2, epoch);
      writeU32(bytes, at + 6, operation);
      writeU48(bytes, at + 10, position);
      writeU48(bytes, at + 16, logMs);
      writeU48(bytes, at + 22, unixMs);
      at += ROW_BYTES;
    });
    writeU32(bytes, at, crc32(bytes.subarray(0, at)));
    return bytes;
  }
}

/**
 * The stop record lists how far a node's logs reached when it shut down gracefully (S33). It follows the rows of the
 * progress file:
 *
 *     length u32 | JSON | CRC-32 of the JSON u32
 *
 * The progress file is not synced. That is safe, because a missing or outdated record only causes the data loss of a
 * later load to be reported as unknown.
 */
export interface StopRecord {
  readonly incarnation: string;
  readonly held: readonly (readonly [partition: number, end: LogEnd])[];
  readonly rescue: WrittenRescue | null;
}

const schema = v.object({
  incarnation: v.string(),
  held: v.array(v.tuple([v.number(), logEndSchema])),
  rescue: v.nullable(v.object({ name: v.string(), partitions: v.array(v.number()) })),
});

function encodeStopRecord(record: StopRecord): Uint8Array {
  const json = bytesOfJson(record);
  const bytes = new Uint8Array(json.length + 8);
  writeU32(bytes, 0, json.length);
  bytes.set(json, 4);
  writeU32(bytes, 4 + json.length, crc32(json));
  return bytes;
}

/** Decodes a stop record. Returns null if `bytes` do not start with an intact record. */
function decodeStopRecord(bytes: Uint8Array): StopRecord | null {
  const end = bytes.length < 4 ? 4 : 4 + readU32(bytes, 0);
  if (bytes.length < end + 4 || readU32(bytes, end) !== crc32(bytes.subarray(4, end))) return null;
  const parsed = v.safeParse(schema, jsonOfBytes(bytes.subarray(4, end)));
  return parsed.success ? parsed.output : null;
}
