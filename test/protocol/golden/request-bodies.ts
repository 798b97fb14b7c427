/** Bodies of the requests of clients. */

import { writeU32 } from '../../../src/base/bytes.ts';
import * as codec from '../../../src/protocol/client-codec.ts';
import * as exporting from '../../../src/protocol/export-codec.ts';
import type { FrameWriter } from '../../../src/protocol/frame-writer.ts';
import { FRAME_HEADER_BYTES } from '../../../src/protocol/limits.ts';
import * as polling from '../../../src/protocol/poll-codec.ts';
import * as ranging from '../../../src/protocol/range-codec.ts';
import {
  WRITE_ATTACH_EPOCH,
  WRITE_EPOCH,
  WRITE_FLAGS,
  WRITE_KEY_LENGTH,
  WRITE_LOWEST_UNANSWERED,
  WRITE_SEQUENCE,
  WRITE_SPAN,
} from '../../../src/protocol/write.ts';
import { decodeChunks } from '../../helpers/decode.ts';
import {
  type BodyCodec,
  type Fields,
  hex,
  type Layout,
  numberOf,
  ofLayout,
  put,
  readFields,
  textOf,
  unhex,
} from './layout.ts';

export const get: BodyCodec = ofLayout([
  ['timeLeftMs', 'u32', 0],
  ['flags', 'u8', codec.READ_FLAGS],
  ['key', 'bytes16', codec.READ_KEY_LENGTH],
]);

/** PUTK, CASK, DELK, INCR, TTLK, LCKK, ULKK, CNCL, WANT. */
export const write: BodyCodec = ofLayout([
  ['timeLeftMs', 'u32', 0],
  ['attachment', 'u64', WRITE_ATTACH_EPOCH],
  ['sequence', 'u32', WRITE_SEQUENCE],
  ['lowestUnanswered', 'u32', WRITE_LOWEST_UNANSWERED],
  ['flags', 'u8', WRITE_FLAGS],
  ['span', 'u48', WRITE_SPAN],
  ['revision', 'u64', WRITE_EPOCH],
  ['key', 'bytes16', WRITE_KEY_LENGTH],
  ['payload', 'rest'],
]);

export const multiGet: BodyCodec = ofLayout([
  ['timeLeftMs', 'u32', 0],
  ['flags', 'u8', codec.READ_FLAGS],
  ['key', 'bytes16', codec.READ_KEY_LENGTH],
  ['operations', 'rest'],
]);

export const poll: BodyCodec = ofLayout([
  ['waitMs', 'u32', 0],
  ['flags', 'u8', polling.POLL_FLAGS],
  ['cluster', 'u32', polling.POLL_CLUSTER],
  ['count', 'u16', polling.POLL_COUNT],
  ['range', 'bytes16', polling.POLL_RANGE_LENGTH],
  ['positions', 'rest'],
]);

const plainAttach: Layout = [
  ['timeLeftMs', 'u32', 0],
  ['partition', 'u16', codec.ATTACH_PARTITION],
  ['session', codec.SESSION_BYTES, codec.ATTACH_SESSION],
  ['leaseMs', 'u32', codec.ATTACH_LEASE],
  ['name', 'bytes8', codec.ATTACH_NAME_LENGTH],
];
const retriedAttach: Layout = [...plainAttach, ['ticketEpoch', 'u32'], ['ticketTimeMs', 'u48']];
const firstAttach: Layout = [...retriedAttach, ['ticketAgeMs', 'u32']];

export const attach: BodyCodec = {
  read: (body) => {
    const excess = body.length - readFields(plainAttach, body).end;
    if (excess === codec.ATTACH_FIRST_BYTES) return ofLayout(firstAttach).read(body);
    return ofLayout(excess === codec.ATTACH_TICKET_BYTES ? retriedAttach : plainAttach).read(body);
  },
  write: (writer, fields) => ofLayout(firstAttach.filter(([name]) => name in fields)).write(writer, fields),
};

export const range: BodyCodec = ofLayout([
  ['timeLeftMs', 'u32', 0],
  ['flags', 'u8', ranging.RANGE_FLAGS],
  ['entriesMax', 'u16', ranging.RANGE_ENTRIES_MAX],
  ['partitionCount', 'u16', ranging.RANGE_PARTITION_COUNT],
  ['fromLength', 'u32', ranging.RANGE_FROM_LENGTH],
  ['toLength', 'u32', ranging.RANGE_TO_LENGTH],
  ['prefix', 'bytes16', ranging.RANGE_PREFIX_LENGTH],
  ['boundsAndPartitions', 'rest'],
]);

export const exportPage: BodyCodec = ofLayout([
  ['timeLeftMs', 'u32', 0],
  ['flags', 'u8', exporting.EXPORT_FLAGS],
  ['partition', 'u16', exporting.EXPORT_PARTITION],
  ['snapshot', 'u32', exporting.EXPORT_SNAPSHOT],
  ['rowsMax', 'u32', exporting.EXPORT_ROWS_MAX],
  ['prefix', 'bytes16', exporting.EXPORT_PREFIX_LENGTH],
]);

export const hash: BodyCodec = ofLayout([
  ['timeLeftMs', 'u32', 0],
  ['kind', 'u8', exporting.HASH_KIND],
  ['partition', 'u16', exporting.HASH_PARTITION],
  ['revision', 'u64', exporting.HASH_EPOCH],
  ['key', 'bytes16', exporting.HASH_KEY_LENGTH],
]);

export const upload: BodyCodec = ofLayout([
  ['upload', 'u32', codec.UPLOAD_NUMBER],
  ['total', 'u32', codec.UPLOAD_TOTAL],
  ['offset', 'u32', codec.UPLOAD_OFFSET],
  ['bytes', 'rest', codec.UPLOAD_BYTES],
]);

/** KEEP, CLOS. */
export const session: BodyCodec = {
  read: (body) => {
    const { fields } = readFields([['session', codec.SESSION_BYTES, codec.KEEP_SESSION]], body);
    return { ...fields, partitions: readCounted(body, codec.KEEP_COUNT) };
  },
  write: (writer, fields) => {
    put(writer, unhex(fields.session));
    writeCounted(writer, fields);
  },
};

/** The second list is optional, because older nodes do not send it. */
export const kept: BodyCodec = {
  read: (body) => {
    const partitions = readCounted(body, 0);
    const end = 2 + partitions.length * 2;
    return end === body.length ? { partitions } : { partitions, elsewhere: readCounted(body, end) };
  },
  write: (writer, fields) => {
    writeCounted(writer, fields);
    if (fields.elsewhere !== undefined) writeCounted(writer, fields, 'elsewhere');
  },
};

function readCounted(body: Uint8Array, at: number): number[] {
  const count = numberOf(readFields([['count', 'u16', at]], body).fields, 'count');
  const layout: Layout = Array.from({ length: count }, (_, index) => [`${index}`, 'u16', at + 2 + index * 2]);
  return Object.values(readFields(layout, body).fields) as number[];
}

function writeCounted(writer: FrameWriter, fields: Fields, name = 'partitions'): void {
  const numbers = fields[name] as readonly number[];
  writer.u16(numbers.length);
  for (const number of numbers) writer.u16(number);
}

export const batch: BodyCodec = {
  read: (body) => ({
    frames: decodeChunks([body]).map(({ opcode, messageId, body: inner }) => ({
      opcode,
      messageId,
      body: hex(inner),
    })),
  }),
  write: (writer, fields) => {
    for (const inner of fields.frames as Fields[]) put(writer, innerFrame(inner));
  },
};

function innerFrame(fields: Fields): Uint8Array {
  const body = unhex(fields.body);
  const frame = new Uint8Array(FRAME_HEADER_BYTES + body.length);
  writeU32(frame, 0, frame.length - 4);
  frame.set(Buffer.from(textOf(fields, 'opcode')), 4);
  writeU32(frame, 8, numberOf(fields, 'messageId'));
  frame.set(body, FRAME_HEADER_BYTES);
  return frame;
}
