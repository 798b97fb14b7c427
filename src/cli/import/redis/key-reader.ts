/**
 * Reads the values and TTLs of Redis keys, in batches of bounded size. One command reads each value, so a collection is
 * never a mixture of two states. Sizes are estimated first, because Redis builds all replies in its own memory.
 */
import {
  COLLECTION_BYTES_MAX,
  type CollectionType,
  type Element,
  elementBytesOf,
  HEADER_BYTES,
  hasMark,
  headerOf,
  pack,
  type ValueType,
} from '../../../base/packed.ts';
import type { Code } from '../../../errors.ts';
import { DISCARDED, type RedisClient, RedisError, type RedisReply } from '../../../io/net/redis-client.ts';
import { VALUE_BYTES_MAX } from '../../../protocol/limits.ts';
import { replyError } from './server.ts';

export const BATCH_BYTES: number = 4 * 1024 * 1024;
const ATTEMPTS_MAX = 4;
/** The assumed size of an element if the server does not allow MEMORY USAGE. */
const ELEMENT_BYTES_GUESS = 256;

const COMMANDS = {
  string: { length: 'STRLEN', read: ['GET'] },
  hash: { length: 'HLEN', read: ['HGETALL'], page: 'HSCAN' },
  list: { length: 'LLEN', read: ['LRANGE', '0', '-1'], page: 'LRANGE' },
  set: { length: 'SCARD', read: ['SMEMBERS'], page: 'SSCAN' },
  zset: { length: 'ZCARD', read: ['ZRANGE', '0', '-1', 'WITHSCORES'], page: 'ZSCAN' },
} as const;

export interface RedisRow {
  readonly key: string;
  readonly value: Uint8Array;
  /** -1 if the key does not expire. */
  readonly ttlMs: number;
}

interface Candidate {
  readonly key: string;
  readonly type: ValueType;
  /** The estimated size, or Infinity while it is unknown. */
  bytes: number;
}

type OnSkipped = (key: string, code: Code, message: string) => void;

export class KeyReader {
  /** The number of keys that no longer existed when they were read. */
  vanished = 0;
  readonly #redis: RedisClient;
  readonly #name: string;
  readonly #skip: OnSkipped;

  constructor(redis: RedisClient, name: string, onSkipped: OnSkipped) {
    this.#redis = redis;
    this.#name = name;
    this.#skip = onSkipped;
  }

  /** Yields batches of rows. A key that has changed its type or did not fit its batch is read again by itself. */
  async *read(keys: readonly string[], attempt = 1): AsyncGenerator<RedisRow[]> {
    for (const batch of batchesOf(await this.#dropOversized(await this.#inspect(keys)))) {
      const again: string[] = [];
      yield await this.#fetch(batch, again);
      for (const key of again) {
        if (attempt < ATTEMPTS_MAX) yield* this.read([key], attempt + 1);
        else this.#skip(key, 'KV_CONFLICT', 'the key keeps changing its type; stop its writers and repeat the import');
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
      if (suspect.type === 'string') suspect.bytes = length;
      else if (suspect.bytes === Infinity) suspect.bytes = length * ELEMENT_BYTES_GUESS;
      if (suspect.bytes <= bytesMaxOf(suspect.type) || !(await this.#exceedsLimit(suspect, length))) continue;
      remaining.delete(suspect);
      this.#skipOversized(suspect);
    }
    return remaining;
  }

  /** Adds up a collection in pages until it exceeds the limit. Redis can need many times the packed size. */
  async #exceedsLimit({ key, type, bytes }: Candidate, length: number): Promise<boolean> {
    if (type === 'string' || length > COLLECTION_BYTES_MAX) return true;
    const count = Math.max(1, Math.floor((length * COLLECTION_BYTES_MAX) / bytes));
    const seen = new Set<string>();
    for (let cursor = '0', total = 0; ; ) {
      const end = Number(cursor) + count;
      const extent = type === 'list' ? [`${end - 1}`] : ['COUNT', `${count}`];
      const [reply] = await this.#redis.send([[COMMANDS[type].page, key, cursor, ...extent]]);
      if (!Array.isArray(reply)) return reply === DISCARDED;
      const [next, items] = type === 'list' ? [end < length ? end : 0, reply] : reply;
      for (const element of elementsOf(type, items as string[])) {
        if (!seen.has(element.member)) total += elementBytesOf(type, element);
        if (type !== 'list') seen.add(element.member);
      }
      if (total > COLLECTION_BYTES_MAX) return true;
      cursor = String(next);
      if (cursor === '0') return false;
    }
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
    return batch.flatMap((candidate, index) => {
      const { key, type } = candidate;
      const [reply, ttlMs] = replies.slice(2 * index, 2 * index + 2);
      const isGone = reply === null || (Array.isArray(reply) && reply.length === 0) || ttlMs === -2 || ttlMs === 0;
      if (reply instanceof RedisError ? reply.code === 'WRONGTYPE' : reply === DISCARDED && !isAlone) again.push(key);
      else if (reply instanceof RedisError) this.#onRejected(key, COMMANDS[type].read[0], reply);
      else if (typeof ttlMs !== 'number') this.#onRejected(key, 'PTTL', ttlMs);
      else if (isGone) this.vanished += 1;
      else {
        const value = reply === DISCARDED ? null : encodeValue(type, reply as RedisReply);
        if (value !== null && value.length <= bytesMaxOf(type)) return { key, value, ttlMs };
        this.#skipOversized(candidate);
      }
      return [];
    });
  }

  /** Skips a key that the user may not read. Any other error concerns the server, and is thrown. */
  #onRejected(key: string, command: string, reply: RedisReply | undefined): void {
    const error = replyError(this.#name, command, reply);
    if (error.code !== 'KV_FORBIDDEN') throw error;
    this.#skip(key, error.code, error.message);
  }

  #skipOversized({ key, type }: Candidate): void {
    this.#skip(key, 'KV_TOO_LARGE', `the ${type} exceeds the limit of ${bytesMaxOf(type) / 2 ** 20} MiB; split it`);
  }
}

function bytesMaxOf(type: ValueType): number {
  return type === 'string' ? VALUE_BYTES_MAX : COLLECTION_BYTES_MAX;
}

function batchesOf(candidates: Iterable<Candidate>): Candidate[][] {
  const batches: Candidate[][] = [];
  let bytes = Infinity;
  for (const candidate of candidates) {
    bytes += candidate.bytes;
    if (bytes > BATCH_BYTES) {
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

function elementsOf(type: CollectionType, items: readonly string[]): Element[] {
  if (type === 'list' || type === 'set') return items.map((member) => ({ member }));
  return Array.from({ length: items.length / 2 }, (_, index) => {
    const [member, value] = [items[2 * index], items[2 * index + 1]] as [string, string];
    return type === 'hash' ? { member, value } : { member, score: Number(value.replace('inf', 'Infinity')) };
  });
}
