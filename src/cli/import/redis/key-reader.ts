/**
 * Reads the values and TTLs of Redis keys, in batches of bounded size. One command reads each value, so a collection is
 * never a mixture of two states. Sizes are estimated first, because Redis builds all replies in its own memory. A value
 * for which Redis has no free memory is read in pages instead, and accepted when two passes agree.
 */
import { isDeepStrictEqual } from 'node:util';
import { COLLECTION_BYTES_MAX, HEADER_BYTES, hasMark, headerOf, pack, type ValueType } from '../../../base/packed.ts';
import { mebibytesText } from '../../../base/quantities.ts';
import type { Code } from '../../../errors.ts';
import { DISCARDED, type RedisClient, RedisError, type RedisReply } from '../../../io/net/redis-client.ts';
import { VALUE_BYTES_MAX } from '../../../protocol/limits.ts';
import { decodeLosslessly } from '../../shared/raw-bytes.ts';
import { quoted } from '../input-error.ts';
import type { SourceMemory } from './memory.ts';
import { elementsOf, PAGE_COMMANDS, type Paged, readCollectionPages, readStringPages } from './pages.ts';
import { replyError } from './server.ts';

const SHOWN_KEY_LENGTH = 300;
/** The number of bytes that the replies for a string take in addition to the string itself. */
const STRING_REPLY_BYTES = 32;
const ATTEMPTS_MAX = 4;
/** The assumed size of an element if the server does not allow MEMORY USAGE. */
const ELEMENT_BYTES_GUESS = 256;

const COMMANDS = {
  string: { length: 'STRLEN', read: ['GET'] },
  hash: { length: 'HLEN', read: ['HGETALL'] },
  list: { length: 'LLEN', read: ['LRANGE', '0', '-1'] },
  set: { length: 'SCARD', read: ['SMEMBERS'] },
  zset: { length: 'ZCARD', read: ['ZRANGE', '0', '-1', 'WITHSCORES'] },
} as const;

export interface RedisRow {
  readonly key: string;
  readonly type: ValueType;
  readonly value: Uint8Array;
  /** The remaining TTL, or -1 if the key does not expire. */
  readonly ttlMs: number;
}

interface Candidate {
  readonly key: string;
  readonly type: ValueType;
  /** The estimated size, or Infinity while it is unknown. */
  bytes: number;
}

type OnSkipped = (key: string, code: Code, message: string) => void;

interface KeyReaderOptions {
  readonly name: string;
  readonly memory: SourceMemory;
  /** True if only the sizes of the values matter, so that they may change while they are read. */
  readonly isDryRun: boolean;
  readonly onSkipped: OnSkipped;
  /** Receives every key that exists, even if it is then skipped. */
  onInspected(key: string, type: string): void;
}

export class KeyReader {
  /** The number of keys that no longer existed when they were read. */
  vanished = 0;
  readonly #redis: RedisClient;
  readonly #options: KeyReaderOptions;
  readonly #skip: OnSkipped;

  constructor(redis: RedisClient, options: KeyReaderOptions) {
    this.#redis = redis;
    this.#options = options;
    this.#skip = options.onSkipped;
  }

  /** Yields batches of rows. A key that has changed meanwhile or did not fit its batch is read again by itself. */
  async *read(keys: readonly string[], attempt = 1): AsyncGenerator<RedisRow[]> {
    const { batchBytes, stepBytes } = this.#options.memory;
    for (const batch of batchesOf(await this.#dropOversized(await this.#inspect(keys)), batchBytes)) {
      const again: string[] = [];
      const first = batch[0] as Candidate;
      yield await (first.bytes > stepBytes ? this.#fetchInPages(first, again) : this.#fetch(batch, again));
      for (const key of again) {
        if (attempt < ATTEMPTS_MAX) yield* this.read([key], attempt + 1);
        else this.#skip(key, 'KV_CONFLICT', 'the key keeps changing; stop its writers and repeat the import');
      }
    }
  }

  /** Returns the keys that have a supported type. */
  async #inspect(keys: readonly string[]): Promise<Candidate[]> {
    const commands = keys.flatMap((key) => [
      ['TYPE', key],
      ['MEMORY', 'USAGE', key, 'SAMPLES', '1000'],
    ]);
    const replies = await this.#redis.send(commands);
    return keys.flatMap((key, index) => {
      const [type, bytes] = replies.slice(2 * index, 2 * index + 2);
      if (typeof type === 'string' && type !== 'none') this.#options.onInspected(key, type);
      if (typeof type !== 'string') this.#onRejected(key, 'TYPE', type);
      else if (type === 'none') this.vanished += 1;
      else if (Object.hasOwn(COMMANDS, type))
        return { key, type: type as ValueType, bytes: typeof bytes === 'number' ? bytes : Infinity };
      else this.#skip(key, 'KV_BAD_REQUEST', `keyval does not have the type ${type}; leave this key in Redis`);
      return [];
    });
  }

  /** Skips the values that are certainly too large, without requesting them, and completes the estimates. */
  async #dropOversized(candidates: readonly Candidate[]): Promise<Set<Candidate>> {
    const remaining = new Set(candidates);
    const suspects = candidates.filter(({ bytes }) => bytes > COLLECTION_BYTES_MAX);
    const lengths = await this.#redis.send(suspects.map(({ key, type }) => [COMMANDS[type].length, key]));
    for (const [index, suspect] of suspects.entries()) {
      const length = lengths[index];
      if (typeof length !== 'number') continue;
      if (suspect.type === 'string') suspect.bytes = length + STRING_REPLY_BYTES;
      // A guess could be too low for a full server. Reading the collection in pages reveals its size.
      else if (this.#options.memory.isScarce && suspect.bytes > this.#options.memory.stepBytes) continue;
      else if (suspect.bytes === Infinity) suspect.bytes = length * ELEMENT_BYTES_GUESS;
      if (suspect.bytes <= bytesMaxOf(suspect.type) || !(await this.#exceedsLimit(suspect, length))) continue;
      remaining.delete(suspect);
      this.#skipOversized(suspect);
    }
    return remaining;
  }

  /** Adds up a collection in pages until it exceeds the limit. Redis can need many times the packed size. */
  async #exceedsLimit({ key, type, bytes }: Candidate, length: number): Promise<boolean> {
    if (type === 'string') return length > VALUE_BYTES_MAX;
    if (length > COLLECTION_BYTES_MAX) return true;
    const count = Math.max(1, Math.floor((length * COLLECTION_BYTES_MAX) / bytes));
    return (await readCollectionPages(this.#redis, key, type, COLLECTION_BYTES_MAX, count)).reply === DISCARDED;
  }

  /** Like `fetch`, for one key whose value the server has no memory to send in one reply. */
  async #fetchInPages(candidate: Candidate, again: string[]): Promise<RedisRow[]> {
    const { key, type } = candidate;
    const { memory, isDryRun } = this.#options;
    const read = (): Promise<Paged> =>
      type === 'string'
        ? readStringPages(this.#redis, key, memory.batchBytes)
        : readCollectionPages(this.#redis, key, type, memory.batchBytes);
    const { reply, pages } = await read();
    const mayBeMixed = !isDryRun && pages > 1 && reply !== DISCARDED;
    // GETRANGE does not distinguish an empty string from a missing key.
    const isEmpty = reply instanceof Buffer && reply.length === 0;
    if (isEmpty) return this.#fetch([candidate], again);
    if (mayBeMixed && !isSameValue(type, reply, (await read()).reply)) {
      again.push(key);
      return [];
    }
    return this.#rowsOf([candidate], [reply, ...(await this.#redis.send([['PTTL', key]]))], again, PAGE_COMMANDS[type]);
  }

  /** Returns the rows of a batch, and adds the keys that need another attempt to `again`. */
  async #fetch(batch: readonly Candidate[], again: string[]): Promise<RedisRow[]> {
    const commands = batch.flatMap(({ key, type }) => {
      const [name, ...args] = COMMANDS[type].read;
      return [
        [name, key, ...args],
        ['PTTL', key],
      ];
    });
    const isAlone = batch.length === 1;
    const replies = await this.#redis.send(
      commands,
      isAlone && batch[0]?.type === 'string' ? VALUE_BYTES_MAX : undefined,
    );
    return this.#rowsOf(batch, replies, again);
  }

  /**
   * Converts `replies`, which has a value and a TTL for each key, to rows. Adds the keys that need another attempt to
   * `again`.
   */
  #rowsOf(
    batch: readonly Candidate[],
    replies: readonly Paged['reply'][],
    again: string[],
    command?: string,
  ): RedisRow[] {
    const isAlone = batch.length === 1;
    return batch.flatMap((candidate, index) => {
      const { key, type } = candidate;
      const [reply, ttlMs] = replies.slice(2 * index, 2 * index + 2);
      const isGone = reply === null || (Array.isArray(reply) && reply.length === 0) || ttlMs === -2 || ttlMs === 0;
      if (reply instanceof RedisError ? reply.code === 'WRONGTYPE' : reply === DISCARDED && !isAlone) again.push(key);
      else if (reply instanceof RedisError) this.#onRejected(key, command ?? COMMANDS[type].read[0], reply);
      else if (typeof ttlMs !== 'number') this.#onRejected(key, 'PTTL', ttlMs);
      else if (isGone) this.vanished += 1;
      else {
        const value = reply === DISCARDED ? null : encodeValue(type, reply as RedisReply);
        if (value !== null && value.length <= bytesMaxOf(type)) return { key, type, value, ttlMs };
        this.#skipOversized(candidate);
      }
      return [];
    });
  }

  /** Skips a key that the user may not read. Any other error concerns the server, and is thrown. */
  #onRejected(key: string, command: string, reply: RedisReply | undefined): void {
    const error = replyError(this.#options.name, command, reply);
    if (error.code !== 'KV_FORBIDDEN') throw error;
    this.#skip(key, error.code, error.message);
  }

  #skipOversized({ key, type }: Candidate): void {
    this.#skip(key, 'KV_TOO_LARGE', `the ${type} exceeds the limit of ${mebibytesText(bytesMaxOf(type))}; split it`);
  }
}

export function describeKey(key: string): string {
  return `key ${quoted(decodeLosslessly(Buffer.from(key, 'latin1')), SHOWN_KEY_LENGTH)}`;
}

/**
 * Returns true if two replies contain the same value. The order of the elements matters only in a list, because two
 * scans may return them in different orders.
 */
function isSameValue(type: ValueType, ...replies: Paged['reply'][]): boolean {
  const [one, other] = replies.map((reply) => {
    if (type === 'string' || type === 'list' || !Array.isArray(reply)) return reply;
    return new Map(elementsOf(type, reply as string[]).map((element) => [element.member, element]));
  });
  return isDeepStrictEqual(one, other);
}

function bytesMaxOf(type: ValueType): number {
  return type === 'string' ? VALUE_BYTES_MAX : COLLECTION_BYTES_MAX;
}

function batchesOf(candidates: Iterable<Candidate>, bytesMax: number): Candidate[][] {
  const batches: Candidate[][] = [];
  let bytes = Infinity;
  for (const candidate of candidates) {
    bytes += candidate.bytes;
    if (bytes > bytesMax) {
      batches.push([]);
      bytes = candidate.bytes;
    }
    batches.at(-1)?.push(candidate);
  }
  return batches;
}

function encodeValue(type: ValueType, reply: RedisReply): Uint8Array {
  if (type !== 'string') return pack(type, elementsOf(type, reply as string[]));
  const bytes = reply as Buffer;
  const looksPacked = hasMark(bytes.toString('latin1', 0, HEADER_BYTES));
  return looksPacked ? Buffer.concat([Buffer.from(headerOf(type), 'latin1'), bytes]) : bytes;
}
