/**
 * Encodes and decodes the locks in a report for deadlock detection (L10), and DLKV, which instructs a primary to abort
 * one wait in order to break a cycle. Its message id is the number of the search round. Numbers are big-endian, and
 * text8 is a u8 length followed by UTF-8 bytes.
 *
 *   locks  lock …
 *          lock:  partition u16 | key text8 | grants u16 | waits u16 | grant … | wait …
 *          grant: token u64 | mode u8 | session 16 bytes | flow u32
 *          wait:  attachment u64 | sequence u32 | mode u8 | flags u8 (1: a mode conversion) |
 *                 token u64 (of the converted grant, or 0) | session 16 bytes | flow u32 | waited u32 (ms) |
 *                 name text8
 *   DLKV   partition u16 | attachment u64 | sequence u32 | cycle … (JSON, as in FAIL)
 *
 * A lock's waits list the conversions first and then the queue, each in order. A wait has flow 0 if it is listed only
 * because other requests are queued after it. Grants without a flow are omitted.
 *
 * An owner is a flow number with the first 8 bytes of the session ID, which all sessions of a client share. A lock's
 * key is only for display: it is truncated, and has U+FFFD in place of invalid UTF-8.
 */
import type { ByteReader } from '../base/byte-reader.ts';
import { bytesEqual, hexOf } from '../base/bytes.ts';
import { LOCK_MODES } from '../base/lock-mode.ts';
import type { DeadlockStep } from '../errors.ts';
import type { ReportedGrant, ReportedLock, ReportedWait } from '../lock/messages.ts';
import { SESSION_BYTES } from './client-codec.ts';
import { decodeExactly, type Fields, readText, writeHex } from './control-codec.ts';
import { decodeCycle, encodeCycle } from './deadlock-cycle.ts';
import { writeText } from './hello-codec.ts';

const GRANT_BYTES = 29;
/** The encoded size of a wait whose client name is empty. */
const WAIT_BYTES_MIN = 47;
const FLAG_CONVERTS = 1;
const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** The victim of a deadlock: the lock wait to abort, and the cycle that it is part of. */
export interface DeadlockVictim {
  readonly partition: number;
  /** Together with `operation`, the revision at which the waiting session attached to the partition. */
  readonly epoch: number;
  readonly operation: number;
  readonly sequence: number;
  readonly cycle: readonly DeadlockStep[];
}

export function encodeReport(fields: Fields, locks: readonly ReportedLock[]): void {
  for (const { partition, key, grants, waits } of locks) {
    fields.u16(partition);
    writeText(fields, key);
    fields.u16(grants.length);
    fields.u16(waits.length);
    for (const grant of grants) encodeGrant(fields, grant);
    for (const wait of waits) encodeWait(fields, wait);
  }
}

function encodeGrant(fields: Fields, { epoch, operation, mode, session, flow }: ReportedGrant): void {
  fields.u32(epoch);
  fields.u32(operation);
  fields.u8(mode);
  writeHex(fields, session);
  fields.u32(flow);
}

function encodeWait(fields: Fields, wait: ReportedWait): void {
  const { converts } = wait;
  fields.u32(wait.epoch);
  fields.u32(wait.operation);
  fields.u32(wait.sequence);
  fields.u8(wait.mode);
  fields.u8(converts === null ? 0 : FLAG_CONVERTS);
  fields.u32(converts?.epoch ?? 0);
  fields.u32(converts?.operation ?? 0);
  writeHex(fields, wait.session);
  fields.u32(wait.flow);
  fields.u32(wait.waitsMs);
  writeText(fields, wait.name);
}

/** Decodes a primary's report of its contended locks. Returns null if the body is malformed. */
export function decodeReport(bytes: Uint8Array, start: number, end: number): ReportedLock[] | null {
  return decodeExactly(bytes, start, end, (reader) => {
    const locks: ReportedLock[] = [];
    const texts = { sessions: new RepeatedText(hexOf), names: new RepeatedText((name) => utf8.decode(name)) };
    while (reader.remaining > 0 && !reader.isTruncated) {
      const lock = readLock(reader, texts);
      if (lock === null) return null;
      locks.push(lock);
    }
    return locks;
  });
}

/**
 * Decodes a string field that usually repeats from one entry to the next, and reuses the previous string if it does.
 */
class RepeatedText {
  readonly #decode: (bytes: Uint8Array) => string;
  #bytes: Uint8Array = new Uint8Array(0);
  #text = '';

  constructor(decode: (bytes: Uint8Array) => string) {
    this.#decode = decode;
  }

  of(bytes: Uint8Array): string {
    if (bytes.length !== this.#bytes.length || !bytesEqual(bytes, 0, this.#bytes, 0, bytes.length)) {
      this.#bytes = bytes;
      this.#text = this.#decode(bytes);
    }
    return this.#text;
  }
}

interface Texts {
  readonly sessions: RepeatedText;
  readonly names: RepeatedText;
}

function readLock(reader: ByteReader, texts: Texts): ReportedLock | null {
  const partition = reader.u16();
  const key = readText(reader);
  const grantCount = reader.u16();
  const waitCount = reader.u16();
  if (grantCount * GRANT_BYTES + waitCount * WAIT_BYTES_MIN > reader.remaining) return null;
  const grants = new Array<ReportedGrant>(grantCount);
  const waits = new Array<ReportedWait>(waitCount);
  for (let index = 0; index < grantCount; index += 1) grants[index] = readGrant(reader, texts);
  for (let index = 0; index < waitCount; index += 1) waits[index] = readWait(reader, texts);
  return grants.every(hasValidMode) && waits.every(hasValidMode) ? { partition, key, grants, waits } : null;
}

function hasValidMode({ mode }: ReportedGrant | ReportedWait): boolean {
  return mode < LOCK_MODES;
}

function readGrant(reader: ByteReader, { sessions }: Texts): ReportedGrant {
  const epoch = reader.u32();
  const operation = reader.u32() | 0;
  const mode = reader.u8();
  const session = sessions.of(reader.bytes(SESSION_BYTES));
  return { epoch, operation, mode, session, flow: reader.u32() };
}

function readWait(reader: ByteReader, { sessions, names }: Texts): ReportedWait {
  const epoch = reader.u32();
  const operation = reader.u32() | 0;
  const sequence = reader.u32() | 0;
  const mode = reader.u8();
  const isConversion = (reader.u8() & FLAG_CONVERTS) !== 0;
  const token = { epoch: reader.u32(), operation: reader.u32() | 0 };
  const session = sessions.of(reader.bytes(SESSION_BYTES));
  const flow = reader.u32();
  const waitsMs = reader.u32();
  const converts = isConversion ? token : null;
  return {
    epoch,
    operation,
    sequence,
    mode,
    converts,
    session,
    flow,
    waitsMs,
    name: names.of(reader.bytes(reader.u8())),
  };
}

export function encodeVictim(fields: Fields, { partition, epoch, operation, sequence, cycle }: DeadlockVictim): void {
  fields.u16(partition);
  fields.u32(epoch);
  fields.u32(operation);
  fields.u32(sequence);
  const text = encodeCycle(cycle);
  fields.bytes(text, 0, text.length);
}

/** Decodes the request to abort a deadlocked wait. Returns null if the body is malformed. */
export function decodeVictim(bytes: Uint8Array, start: number, end: number): DeadlockVictim | null {
  return decodeExactly(bytes, start, end, (reader) => {
    const partition = reader.u16();
    const epoch = reader.u32();
    const operation = reader.u32() | 0;
    const sequence = reader.u32() | 0;
    const cycle = decodeCycle(reader.bytes(Math.max(0, reader.remaining)));
    return cycle === null ? null : { partition, epoch, operation, sequence, cycle };
  });
}
