/** Bodies of the replies of nodes. */
import { FAILED_REASON } from '../../../src/protocol/atomic-codec.ts';
import * as codec from '../../../src/protocol/client-codec.ts';
import * as exporting from '../../../src/protocol/export-codec.ts';
import { DONE, FAIL } from '../../../src/protocol/opcode.ts';
import * as polling from '../../../src/protocol/poll-codec.ts';
import * as ranging from '../../../src/protocol/range-codec.ts';
import { decodeOne } from '../../helpers/decode.ts';
import { encoded } from '../../helpers/encode.ts';
import { type BodyCodec, type Layout, numberOf, ofLayout, put, textOf, unhex } from './layout.ts';

export const got: BodyCodec = ofLayout([
  ['flags', 'u8', codec.GOT_FLAGS],
  ['revision', 'u64', codec.GOT_EPOCH],
  ['ttlMs', 'u48', codec.GOT_TTL],
  ['value', 'rest', codec.GOT_VALUE],
]);

export const fragment: BodyCodec = ofLayout([
  ['offset', 'u32', codec.FRAG_OFFSET],
  ['bytes', 'rest', codec.FRAG_BYTES],
]);

export const done: BodyCodec = {
  read: ofLayout([
    ['outcome', 'u8', codec.DONE_OUTCOME],
    ['revision', 'u64', codec.DONE_EPOCH],
    ['payload', 'rest', codec.DONE_PAYLOAD],
  ]).read,
  write: (writer, fields) => {
    const revision = BigInt(textOf(fields, 'revision'));
    const [epoch, operation] = [Number(revision >> 32n), Number(revision & 0xffff_ffffn)];
    const frame = encoded((inner) => {
      codec.writeDone(inner, DONE, 1, numberOf(fields, 'outcome'), epoch, operation);
      put(inner, unhex(fields.payload));
      inner.end();
    });
    put(writer, decodeOne(frame).body);
  },
};

export const multiGot: BodyCodec = ofLayout([
  ['outcome', 'u8', codec.DONE_OUTCOME],
  ['revision', 'u64', codec.DONE_EPOCH],
  ['payload', 'rest', FAILED_REASON],
]);

const FIRST_BATCH = polling.POLLED_SECTIONS + polling.SECTION_BATCHES;
const FIRST_EVENT = FIRST_BATCH + polling.BATCH_EVENTS;

/** A PLLD body whose first section has a batch. The layout lists the fields up to the key of the first event. */
export const polled: BodyCodec = ofLayout([
  ['cluster', 'u32', 0],
  ['partition', 'u16', polling.POLLED_SECTIONS],
  ['status', 'u8', polling.POLLED_SECTIONS + polling.SECTION_STATUS],
  ['head', 'u64', polling.POLLED_SECTIONS + polling.SECTION_HEAD],
  ['sectionLength', 'u32', polling.POLLED_SECTIONS + polling.SECTION_LENGTH],
  ['revision', 'u64', FIRST_BATCH],
  ['batchLength', 'u32', FIRST_BATCH + polling.BATCH_LENGTH],
  ['cause', 'u8', FIRST_EVENT],
  ['keyLength', 'u16', FIRST_EVENT + polling.EVENT_KEY_LENGTH],
  ['valueLength', 'u32', FIRST_EVENT + polling.EVENT_VALUE_LENGTH],
  ['rest', 'rest', FIRST_EVENT + polling.EVENT_KEY],
]);

export const exported: BodyCodec = ofLayout([
  ['flags', 'u8', exporting.EXPORTED_FLAGS],
  ['revision', 'u64', exporting.EXPORTED_EPOCH],
  ['partition', 'u16', exporting.EXPORTED_PARTITION],
  ['snapshot', 'u32', exporting.EXPORTED_SNAPSHOT],
  ['length', 'u32', exporting.EXPORTED_LENGTH],
  ['rows', 'u32', exporting.EXPORTED_ROWS],
  ['check', exporting.CHECK_BYTES, exporting.EXPORTED_CHECK],
  ['text', 'rest', exporting.EXPORTED_TEXT],
]);

export const hashed: BodyCodec = ofLayout([
  ['state', 'u8', exporting.HASHED_STATE],
  ['revision', 'u64', exporting.HASHED_EPOCH],
  ['count', 'u48', exporting.HASHED_COUNT],
  ['digest', 'rest', exporting.HASHED_DIGEST],
]);

const lockedToken: Layout = [['token', 'u64', codec.LOCKED_EPOCH]];
const lockedSlots: Layout = [...lockedToken, ['flags', 'u8', codec.LOCKED_GOT], ['slots', 'rest']];

export const locked: BodyCodec = {
  read: (body) => ofLayout(body[codec.LOCKED_GOT] === codec.GotFlag.slots ? lockedSlots : lockedToken).read(body),
  write: (writer, fields) => ofLayout(fields.slots === undefined ? lockedToken : lockedSlots).write(writer, fields),
};

const wantedHead: Layout = [
  ['partition', 'u16', codec.WANTED_PARTITION],
  ['token', 'u64', codec.WANTED_TOKEN],
  ['mode', 'u8', codec.WANTED_MODE],
];

/** The sequence field is optional, because older nodes do not send it. */
const layoutOfWanted = (withSequence: boolean): Layout =>
  withSequence ? [...wantedHead, ['sequence', 'u32', codec.WANTED_SEQUENCE]] : wantedHead;

export const wanted: BodyCodec = {
  read: (body) => ofLayout(layoutOfWanted(body.length > codec.WANTED_SEQUENCE)).read(body),
  write: (writer, fields) => ofLayout(layoutOfWanted(fields.sequence !== undefined)).write(writer, fields),
};

export const lost: BodyCodec = ofLayout([
  ['partition', 'u16', codec.LOST_PARTITION],
  ['token', 'u64', codec.LOST_TOKEN],
  ['cause', 'u8', codec.LOST_CAUSE],
]);

export const otherLimit: BodyCodec = ofLayout([
  ['request', 'u32', codec.LIMITS_REQUEST],
  ['limit', 'u16', codec.LIMITS_OTHER],
]);

const movedHead: Layout = [
  ['partition', 'u16', codec.MOVED_PARTITION],
  ['member', 'u16', codec.MOVED_MEMBER],
];

/** The flags field is optional, because older nodes do not send it. */
const layoutOfMoved = (withFlags: boolean): Layout =>
  withFlags ? [...movedHead, ['flags', 'u8', codec.MOVED_FLAGS]] : movedHead;

export const moved: BodyCodec = {
  read: (body) => ofLayout(layoutOfMoved(body.length > codec.MOVED_FLAGS)).read(body),
  write: (writer, fields) => ofLayout(layoutOfMoved(fields.flags !== undefined)).write(writer, fields),
};

export const fail: BodyCodec = {
  read: ofLayout([
    ['code', 'u16', codec.FAIL_CODE],
    ['text', 'rest', codec.FAIL_TEXT],
  ]).read,
  write: (writer, fields) => {
    const text = new TextDecoder().decode(unhex(fields.text));
    const frame = encoded((inner) => codec.writeFail(inner, FAIL, 1, numberOf(fields, 'code'), text));
    put(writer, decodeOne(frame).body);
  },
};

export const ranged: BodyCodec = ofLayout([
  ['flags', 'u8', ranging.RANGED_FLAGS],
  ['count', 'u16', ranging.RANGED_COUNT],
  ['skippedCount', 'u16', ranging.RANGED_SKIPPED_COUNT],
  ['skippedAndEntries', 'rest', ranging.RANGED_SKIPPED],
]);
