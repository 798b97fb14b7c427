/**
 * Encodes and decodes rescue files, in which a stopping node saves writes that did not reach the durable store (S31).
 * All numbers are big-endian.
 *
 *     file    = "KVRESCUE" | format u16 | header frame | section × number of parts
 *     section = frame with rows … | empty frame
 *     frame   = length u32 | CRC-32 of the length and the payload u32 | payload
 *
 * The header is JSON and lists one part for each partition. Rows have the layout of stored-rows.ts, with removals
 * first. Because the header comes first, a truncated file still shows which partitions it lacks, and its complete
 * sections remain usable.
 */
import { crc32 } from 'node:zlib';
import * as v from 'valibot';
import { readU16, readU32, startsWith, writeU16, writeU32 } from '../../base/bytes.ts';
import { bytesOfJson, jsonOfBytes } from '../../cluster/json-fields.ts';
import { EPOCH_MAX, PARTITIONS_MAX, UNIX_MS_MAX } from '../../cluster/record-fields.ts';
import { RESCUE_MAGIC as MAGIC, type RescueFolder } from '../../durable/rescue-port.ts';
import { StoreError, type Watermark } from '../../durable/store-port.ts';

const FORMAT = 1;
const OPENING_BYTES: number = MAGIC.length + 2;
const FRAME_HEAD_BYTES = 8;
/** The maximum size of a frame. A page of rows exceeds its target size by at most one value of up to 64 MiB. */
const FRAME_BYTES_MAX: number = 65 * 1024 * 1024;

/** Describes one partition's section of a rescue file. */
export interface RescuePart {
  readonly partition: number;
  /** The epoch in which the partition's log started. Log positions are comparable only if this epoch is the same. */
  readonly firstEpoch: number;
  /**
   * The log position after which the rows' changes were made, or null if the rows are the partition's complete state.
   */
  readonly since: number | null;
  /** The log position of the last change to a key. */
  readonly lastChange: number;
  /** The watermark of the state that results from applying the rows. */
  readonly mark: Watermark;
}

export interface RescueHeader {
  readonly cluster: string;
  readonly partitions: number;
  /** The version of keyval that wrote the file. */
  readonly version: string;
  readonly parts: readonly RescuePart[];
}

const upTo = (max: number) => v.pipe(v.number(), v.integer(), v.minValue(0), v.maxValue(max));
const u32 = upTo(EPOCH_MAX);
const u48 = upTo(UNIX_MS_MAX);

const headerSchema = v.object({
  cluster: v.string(),
  partitions: upTo(PARTITIONS_MAX),
  version: v.string(),
  parts: v.array(
    v.object({
      partition: upTo(PARTITIONS_MAX - 1),
      firstEpoch: u32,
      since: v.nullable(u48),
      lastChange: u48,
      mark: v.object({
        cluster: v.string(),
        epoch: u32,
        operation: u32,
        position: u48,
        logMs: u48,
        unixMs: u48,
        keys: u48,
        refused: u48,
      }),
    }),
  ),
});

/** Yields the bytes of a rescue file. `pagesOf` yields the pages of rows of one part. */
export function* encodeRescue(
  header: RescueHeader,
  pagesOf: (part: RescuePart) => Iterable<Uint8Array>,
): Generator<Uint8Array> {
  const opening = new Uint8Array(OPENING_BYTES);
  opening.set(MAGIC);
  writeU16(opening, MAGIC.length, FORMAT);
  yield opening;
  yield* encodeFrame(bytesOfJson(header));
  for (const part of header.parts) {
    for (const page of pagesOf(part)) if (page.length > 0) yield* encodeFrame(page);
    yield* encodeFrame(new Uint8Array(0));
  }
}

function* encodeFrame(payload: Uint8Array): Generator<Uint8Array> {
  const head = new Uint8Array(FRAME_HEAD_BYTES);
  writeU32(head, 0, payload.length);
  writeU32(head, 4, checksumOf(head, payload));
  yield head;
  if (payload.length > 0) yield payload;
}

function checksumOf(head: Uint8Array, payload: Uint8Array): number {
  const ofLength = crc32(head.subarray(0, 4));
  return payload.length === 0 ? ofLength : crc32(payload, ofLength);
}

/**
 * Reads a rescue file sequentially. Its methods reject with a `StoreError` if the file is damaged or cannot be read.
 */
export class RescueReader {
  /** The offset of the next frame. */
  offset: number;
  readonly #folder: RescueFolder;
  readonly #name: string;

  constructor(folder: RescueFolder, name: string, offset: number = OPENING_BYTES) {
    this.#folder = folder;
    this.#name = name;
    this.offset = offset;
  }

  async readHeader(): Promise<RescueHeader> {
    const opening = await this.#read(0, OPENING_BYTES);
    if (!startsWith(opening, MAGIC)) throw this.#damage('is not a rescue file');
    const format = readU16(opening, MAGIC.length);
    if (format !== FORMAT)
      throw this.#damage(`has format ${format}, but this version of keyval reads format ${FORMAT}`);
    const parsed = v.safeParse(headerSchema, jsonOfBytes(await this.#readFrame()));
    if (!parsed.success) throw this.#damage('has an invalid header');
    return parsed.output;
  }

  /** Yields the pages of rows of the section that starts at `offset`. */
  async *readSection(): AsyncGenerator<Uint8Array> {
    for (let page = await this.#readFrame(); page.length > 0; page = await this.#readFrame()) yield page;
  }

  async #readFrame(): Promise<Uint8Array> {
    const { offset } = this;
    const head = await this.#read(offset, FRAME_HEAD_BYTES);
    const length = readU32(head, 0);
    if (length > FRAME_BYTES_MAX) throw this.#damage(`is damaged at byte ${offset}`);
    const payload = length === 0 ? new Uint8Array(0) : await this.#read(offset + FRAME_HEAD_BYTES, length);
    if (checksumOf(head, payload) !== readU32(head, 4)) throw this.#damage(`is damaged at byte ${offset}`);
    this.offset += FRAME_HEAD_BYTES + length;
    return payload;
  }

  async #read(offset: number, length: number): Promise<Uint8Array> {
    const bytes = await this.#folder.read(this.#name, offset, length);
    if (bytes.length < length) throw this.#damage(`is truncated at byte ${offset + bytes.length}`);
    return bytes;
  }

  #damage(what: string): StoreError {
    return new StoreError('damaged', `${this.#folder.pathOf(this.#name)} ${what}`);
  }
}
