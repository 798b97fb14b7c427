/**
 * Records how far this node has applied each partition in the progress file. After a restart, this shows how many
 * writes a load from the store is missing (S21). Numbers are big-endian:
 *
 *     count u16 | (partition u16 | epoch u32 | operation u32 | last change u48 | log ms u48 | Unix ms u48) × count | CRC-32
 *
 * After a graceful shutdown, a stop record follows (stop-record.ts).
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { readU16, readU32 } from '../../base/bytes.ts';
import { crc32 } from '../../base/crc32.ts';
import type { Reached } from '../../cluster/load-choice.ts';
import type { ProgressFile } from '../../durable/store-port.ts';
import type { DurablePartition } from './durable-partition.ts';
import { decodeStopRecord, encodeStopRecord, type StopRecord } from './stop-record.ts';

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
    if (bytes.length < end + 4 || readU32(bytes, end) !== crc32(bytes, 0, end)) return;
    this.stopRecord = decodeStopRecord(bytes.subarray(end + 4));
    for (const rows = new ByteReader(bytes, 2, end); rows.remaining > 0; ) {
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
        unixMs: one.completeUntilUnixMs(),
      });
    }
    this.#file?.write(this.#encode());
  }

  recordStop(record: StopRecord): void {
    const rows = this.#encode();
    const tail = encodeStopRecord(record);
    const bytes = new Uint8Array(rows.length + tail.length);
    bytes.set(rows);
    bytes.set(tail, rows.length);
    this.#file?.write(bytes);
  }

  #encode(): Uint8Array {
    const writer = new ByteWriter();
    writer.u16(this.#reached.size);
    for (const [partition, { epoch, operation, position, logMs, unixMs }] of this.#reached) {
      writer.u16(partition);
      writer.u32(epoch);
      writer.u32(operation);
      writer.u48(position);
      writer.u48(logMs);
      writer.u48(unixMs);
    }
    writer.u32(crc32(writer.finish()));
    return writer.finish();
  }
}
