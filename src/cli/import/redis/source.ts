/**
 * A running Redis server as the input of an import, which becomes a stream of NDJSON lines. A lost connection ends the
 * import, because a SCAN cursor would silently miss keys on a restarted or different server.
 */
import { DATABASE_PREFIXES, databasePrefixOf } from '../../../base/redis-databases.ts';
import { base64Length, writeBase64 } from '../../../bulk/base64.ts';
import { TTL_MS_LIMIT } from '../../../bulk/line-reader.ts';
import type { Code } from '../../../errors.ts';
import { DISCARDED, RedisClient } from '../../../io/net/redis-client.ts';
import { KEY_BYTES_MAX } from '../../../protocol/limits.ts';
import { endOfLine, type LineChunk } from '../../bulk/line-chunks.ts';
import { countText, type ProgressCounters } from '../../bulk/progress.ts';
import type { Assessment } from './assessment.ts';
import { describeKey, KeyReader, type RedisRow } from './key-reader.ts';
import { BATCH_BYTES, SourceMemory } from './memory.ts';
import type { RedisOptions } from './options.ts';
import { nextCount } from './pages.ts';
import { checkAgain, openDatabase, replyError } from './server.ts';
import { examineServer } from './server-findings.ts';

/** The most keys that one SCAN requests. The pages are large because even one of small keys takes three round trips. */
const PAGE_KEYS = 2000;
const HYPERLOGLOG_WARNING = 'is a HyperLogLog; such keys are copied, but PFADD and PFCOUNT work only in Redis';

export interface RedisJob {
  readonly counters: ProgressCounters;
  readonly signal: AbortSignal;
  /** The number of keys to read ahead. Their TTLs do not run until they are stored. */
  readonly keysMax: number;
  /** Receives the findings of a dry run. */
  readonly assessment?: Assessment | undefined;
  warn(text: string): void;
  onSkipped(location: string, code: Code, message: string): void;
}

export class RedisSource {
  readonly format = 'redis';
  readonly #options: RedisOptions;
  readonly #prefix: string;

  constructor(options: RedisOptions) {
    this.#options = options;
    this.#prefix = DATABASE_PREFIXES[options.targetDatabase] as string;
  }

  get targetDatabase(): number {
    return this.#options.targetDatabase;
  }

  /** Names the key in a line that the cluster has rejected. */
  locate(line: number, { text, firstLine }: LineChunk): string {
    let start = 0;
    for (let at = firstLine; at < line; at += 1) start = endOfLine(text, start);
    const { key64 } = JSON.parse(new TextDecoder().decode(text.subarray(start, endOfLine(text, start))));
    return describeKey(atob(key64).slice(this.#prefix.length));
  }

  /**
   * Yields a line for every key that exists from the start to the end, unless it reports the key as skipped.
   * @throws KeyvalError if the server is unsuitable, fails or rejects the import.
   */
  async *read({ counters, signal, keysMax, assessment, warn, onSkipped }: RedisJob): AsyncGenerator<Uint8Array> {
    const { name, targetDatabase } = this.#options;
    signal.throwIfAborted();
    using redis = new RedisClient(this.#options, signal);
    const info = await openDatabase(redis, this.#options, warn);
    const [size] = await redis.send([['DBSIZE']]);
    if (typeof size === 'number') counters.total = size;
    warn(`reading ${name} for keyval's database ${targetDatabase}`);
    const memory = new SourceMemory(info);
    if (memory.isScarce) {
      const reason = memory.isKnown ? 'is close to its maxmemory' : 'does not reveal its free memory in INFO';
      warn(`the server ${reason}, so it is read in small steps, which takes longer`);
    }
    assessment?.addServer(await examineServer(redis, info, this.#options));
    const skip = (key: string, code: Code, message: string): void => {
      onSkipped(describeKey(key), code, message);
      signal.throwIfAborted();
    };
    const reader = new KeyReader(redis, {
      name,
      memory,
      isDryRun: assessment !== undefined,
      onSkipped: skip,
      onInspected: (key, type) => assessment?.queues.add(key, type),
    });
    let hasWarned = false;
    for await (const page of this.#scan(redis, memory, Math.min(keysMax, PAGE_KEYS))) {
      const keys: string[] = [];
      for (const key of page) {
        const problem = this.#keyProblem(key);
        if (problem === null) keys.push(key);
        else skip(key, 'KV_BAD_KEY', problem);
      }
      for await (const rows of reader.read(keys)) {
        const example: RedisRow | undefined = hasWarned ? undefined : rows.find(isHyperLogLog);
        if (example !== undefined) {
          const message = `${describeKey(example.key)} ${HYPERLOGLOG_WARNING}`;
          warn(message);
          assessment?.add({ level: 'warning', topic: 'keys', message });
          hasWarned = true;
        }
        for (const row of rows) assessment?.addRow(row);
        const lines = rows.map((row) => this.#lineOf(row));
        yield* lines.length > 1 ? [Buffer.concat(lines)] : lines;
      }
    }
    // The server may have become a replica, or lost its primary.
    await checkAgain(redis, this.#options, info);
    if (reader.vanished > 0) warn(`left out: ${countText(reader.vanished, 'key')} that expired or vanished meanwhile`);
  }

  /**
   * Yields pages of keys. When its table shrinks, Redis repeats recent keys. Those of the previous page are dropped,
   * and any others are stored twice, which is harmless.
   */
  async *#scan(redis: RedisClient, memory: SourceMemory, countMax: number): AsyncGenerator<string[]> {
    let previous = new Set<string>();
    let count = memory.isScarce ? 1 : countMax;
    // A server with a limit can fill up during the import.
    const probes = memory.isKnown && memory.stepBytes < Infinity ? [['INFO', 'memory']] : [];
    for (let cursor: string | null = null; cursor !== '0';) {
      const commands: string[][] = [...probes, ['SCAN', cursor ?? '0', 'COUNT', `${count}`]];
      const replies = await redis.send(commands, BATCH_BYTES, KEY_BYTES_MAX + 1);
      const reply = replies.pop();
      for (const info of replies) memory.update(String(info));
      if (reply === DISCARDED && count > 1) count = countMax = Math.ceil(count / 4);
      else if (Array.isArray(reply) && Array.isArray(reply[1])) {
        const keys = new Set(reply[1].map(String));
        yield [...keys].filter((key) => !previous.has(key));
        previous = keys;
        // The requests for a page take memory too, and name each key twice.
        count = memory.isScarce ? Math.min(countMax, nextCount(count, [...keys], memory.stepBytes / 4)) : countMax;
        cursor = String(reply[0]);
      } else throw replyError(this.#options.name, 'SCAN', reply);
    }
  }

  #keyProblem(key: string): string | null {
    const bytesMax = KEY_BYTES_MAX - this.#prefix.length;
    if (key.length > bytesMax) return `the key has more than ${countText(bytesMax)} bytes; rename it`;
    if (this.#prefix !== '' || (key !== '' && databasePrefixOf(key) === '')) return null;
    return 'a key in database 0 cannot be empty or start with redis/{dbN}/; choose another --redis-database';
  }

  /** Encodes a row as an NDJSON line. The value is written directly into it, because a copy can take 85 MiB. */
  #lineOf({ key, value, ttlMs }: RedisRow): Buffer {
    const ttl = ttlMs < 0 ? '' : `,"ttlMs":${Math.min(ttlMs, TTL_MS_LIMIT - 1)}`;
    const [head, tail] = [`{"key64":"${btoa(this.#prefix + key)}","value64":"`, `"${ttl}}\n`];
    const line = Buffer.allocUnsafe(head.length + base64Length(value.length) + tail.length);
    writeBase64(value, 0, value.length, line, line.write(head));
    line.write(tail, line.length - tail.length);
    return line;
  }
}

/** Returns true if the value has the header of a HyperLogLog. Redis reports the type of such a key as `string`. */
function isHyperLogLog({ value }: RedisRow): boolean {
  return value[5] === 0 && /^HYLL.\0{3}/.test(String.fromCharCode(...value.subarray(0, 8)));
}
