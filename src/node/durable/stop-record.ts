/**
 * Encodes the stop record, which lists how far a node's logs reached when it shut down gracefully (S33). The record
 * follows the rows of the progress file:
 *
 *     length u32 | JSON | CRC-32 of the JSON u32
 *
 * The progress file is not synced. That is safe, because a missing or outdated record only causes the data loss of a
 * later load to be reported as unknown.
 */
import * as v from 'valibot';
import { readU32, writeU32 } from '../../base/bytes.ts';
import { crc32 } from '../../base/crc32.ts';
import { bytesOfJson, jsonOfBytes } from '../../cluster/json-fields.ts';
import type { LogEnd } from '../../cluster/stop-reports.ts';
import { logEndSchema } from './messages.ts';
import type { WrittenRescue } from './rescue-writer.ts';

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

export function encodeStopRecord(record: StopRecord): Uint8Array {
  const json = bytesOfJson(record);
  const bytes = new Uint8Array(json.length + 8);
  writeU32(bytes, 0, json.length);
  bytes.set(json, 4);
  writeU32(bytes, 4 + json.length, crc32(json));
  return bytes;
}

/** Decodes a stop record. Returns null if `bytes` do not start with an intact record. */
export function decodeStopRecord(bytes: Uint8Array): StopRecord | null {
  const end = bytes.length < 4 ? 4 : 4 + readU32(bytes, 0);
  if (bytes.length < end + 4 || readU32(bytes, end) !== crc32(bytes, 4, end)) return null;
  const parsed = v.safeParse(schema, jsonOfBytes(bytes.subarray(4, end)));
  return parsed.success ? parsed.output : null;
}
