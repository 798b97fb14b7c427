/** Walks the cluster's keys in byte order for SCAN and its relatives, within a share of the node's time and memory. */

import { keyAfter } from '../base/byte-order.ts';
import { ELECTION_PREFIX, HISTORY_PREFIX, KEEP_SUFFIX } from '../base/protected-keys.ts';
import { databasePrefixOf } from '../base/redis-databases.ts';
import { skipEphemeralKey } from '../client/requests/delete-prefix.ts';
import { awaitAllWrites } from '../client/requests/many-keys.ts';
import { KeyvalError } from '../errors.ts';
import type { Clients } from '../gateway/clients.ts';
import { forbiddenText, type Right } from '../node/access/user.ts';
import type { NodePorts } from '../node/ports.ts';
import { Backoff, turnEnd } from '../waiting.ts';
import { actorOf } from './audit.ts';
import type { Connection } from './connection.ts';
import type { Position } from './cursors.ts';
import { OutageError } from './errors.ts';
import { bytesOf, isRecord, type NativeKeys } from './execution/native-keys.ts';
import { Pacer } from './execution/pacer.ts';
import type { Glob } from './glob.ts';
import { bytesOfText, latin1Of, ReplyError } from './reply.ts';

/** A batch is the work of one event-loop turn. */
const BATCH = { keys: 256, bytes: 256 * 1024 } as const;
/** The limits of one SCAN, whatever its COUNT. */
const PAGE = { keys: 10_000, bytes: 1024 * 1024 } as const;
/** The number of keys that RANDOMKEY reads on each side of a split. */
const SAMPLE_KEYS = 32;
const ADMISSION_BACKOFF = { baseMs: 2, capMs: 100 } as const;

type Entries = AsyncIterable<{ readonly keyBytes: Uint8Array }>;

/** A command's walk over the keys with a prefix. */
export interface Walk {
  readonly connection: Connection;
  readonly right: Right;
  /** The prefix of the keys, including that of their database. */
  readonly prefix: string;
  /** True if the walk includes the keys of other databases than the connection's. */
  readonly spansDatabases?: boolean;
  readonly noun?: 'channel';
  /** The prefix of a script's database. A script runs even if its connection has closed or selected another one. */
  readonly scriptDatabase?: string;
}

export class Listings {
  readonly #ports: NodePorts;
  readonly #clients: Clients;
  readonly #keys: NativeKeys;
  /** All walks share it, so that costly patterns on many connections cannot stall the node together. */
  readonly #pacer: Pacer;

  constructor(ports: NodePorts, clients: Clients, keys: NativeKeys) {
    this.#ports = ports;
    this.#clients = clients;
    this.#keys = keys;
    this.#pacer = new Pacer(ports);
  }

  /**
   * Runs `work` as one of the node's scans. If too many are running, it waits, because Redis clients do not retry.
   * @throws KeyvalError KV_FORBIDDEN, or KV_OVERLOADED if it has waited for the timeout of a request.
   */
  async run<T>(walk: Walk, work: () => Promise<T>): Promise<T> {
    const { clock, timers, random } = this.#ports;
    const backoff = new Backoff(ADMISSION_BACKOFF, random);
    let deadlineMs = clock.monotonicMs() + this.#keys.client.timeoutMs;
    for (;;) {
      checkWalk(walk);
      try {
        return await this.#clients.runLocalScan(walk.connection.user, () => {
          deadlineMs = 0; // A failure of the work itself is final.
          return work();
        });
      } catch (error) {
        if (clock.monotonicMs() >= deadlineMs) throw error;
      }
      await backoff.wait(timers);
    }
  }

  /** Yields all keys of a walk in batches. */
  async *all(walk: Walk): AsyncGenerator<string[]> {
    const entries = this.#keys.client.scan({ prefix: bytesOf(walk.prefix), values: false });
    for await (const batch of this.#batches(walk, entries)) yield batch.filter((key) => includes(walk, key));
  }

  /** Returns up to `count` keys after a position, without records, and the position of the next page if there is one. */
  async page(walk: Walk, start: Position | null, count: number): Promise<{ keys: string[]; next: Position | null }> {
    const { prefix } = walk;
    // A client may change its pattern during a scan.
    const end = start?.last.slice(0, start.prefixLength) === prefix ? start.last : null;
    // Among records, a small COUNT would cause many empty pages.
    const limit = start !== null && isRecord(start.after) ? PAGE.keys : Math.min(count, PAGE.keys);
    const entries = this.#keys.client.range({
      prefix: bytesOf(prefix),
      ...(start !== null && { from: resumeKeyOf(walk, start) }),
      ...(end !== null && { to: keyAfter(bytesOf(end)) }),
      limit: limit + 1, // One additional key shows whether there is a next page.
      values: false,
    });
    const keys: string[] = [];
    let [after, visits, bytes] = ['', 0, 0];
    for await (const batch of this.#batches(walk, entries)) {
      for (const key of batch) {
        if (keys.length === count || visits === limit || bytes >= PAGE.bytes) {
          const last = end ?? (await this.#greatestKey(prefix));
          return { keys, next: last > after ? { after, last, prefixLength: prefix.length } : null };
        }
        if (!isRecord(key)) keys.push(key);
        after = key;
        visits += 1;
        bytes += key.length;
      }
    }
    return { keys, next: null };
  }

  async #greatestKey(prefix: string): Promise<string> {
    const options = { prefix: bytesOf(prefix), reverse: true, limit: 1, values: false };
    for await (const { keyBytes } of this.#keys.client.range(options)) return latin1Of(keyBytes, 0, keyBytes.length);
    return '';
  }

  /**
   * Returns any key of a walk, or null if there is none. It splits the range of keys and continues on a random side
   * until few keys remain, so it takes a logarithmic number of reads. Keys in sparse ranges are more likely.
   */
  async randomKey(walk: Walk): Promise<string | null> {
    const below = (bound: number): number => this.#ports.random.u32() % bound;
    let keys = await this.#sample(walk, '', '', false);
    let [least = ''] = keys;
    let [greatest = ''] = keys.length < SAMPLE_KEYS ? [] : await this.#sample(walk, least, '', true);
    while (keys.length >= SAMPLE_KEYS && least < greatest) {
      const middle = keyBetween(least, greatest);
      const [lower, upper] = await Promise.all([
        this.#sample(walk, least, middle, true),
        this.#sample(walk, middle, `${greatest}\0`, false),
      ]);
      // If these keys have just been deleted, the previous ones still existed during the command.
      if (lower.length + upper.length === 0) break;
      keys = below(lower.length + upper.length) < lower.length ? lower : upper;
      if (keys === lower) greatest = keys[0] as string;
      else least = keys[0] as string;
    }
    return keys[below(keys.length)] ?? null;
  }

  /** Returns `SAMPLE_KEYS` keys from one end of a range, or all if it has fewer. An empty bound excludes nothing. */
  async #sample(
    walk: Walk,
    from: string,
    to: string,
    reverse: boolean,
    limit: number = SAMPLE_KEYS,
  ): Promise<string[]> {
    if (to !== '' && from >= to) return [];
    const bounds = {
      prefix: bytesOf(walk.prefix),
      ...(from && { from: bytesOf(from) }),
      ...(to && { to: bytesOf(to) }),
    };
    const read: string[] = [];
    for await (const batch of this.#batches(
      walk,
      this.#keys.client.range({ ...bounds, reverse, limit, values: false }),
    ))
      for (const key of batch) read.push(key);
    const count = read.findIndex((key) => !includes(walk, key));
    if (count < 0) return read;
    const skipped = databasePrefixOf(read[count] as string) || HISTORY_PREFIX;
    const [start, end] = reverse ? [from, skipped] : [endOfPrefix(skipped), to];
    const keys = [...read.slice(0, count), ...(await this.#sample(walk, start, end, reverse, limit - count))];
    if (keys.length > 0 || skipped !== HISTORY_PREFIX || from !== '' || to !== '') return keys;
    // The database seems empty, but ordinary keys can lie between the records that were skipped.
    for await (const batch of this.all({ ...walk, prefix: skipped })) if (batch.length > 0) return batch.slice(0, 1);
    return [];
  }

  /** Returns the names in the connection's database of the keys that match. */
  async matching(walk: Walk, glob: Glob, keys: readonly string[]): Promise<string[]> {
    const matches: string[] = [];
    for (const key of keys) {
      for (let pause = this.#pause(); pause !== null; pause = this.#pause()) await pause.then(() => checkWalk(walk));
      const name = key.slice((walk.scriptDatabase ?? walk.connection.prefix).length);
      if (includes(walk, key) && this.#pacer.charge(() => glob.matches(name))) matches.push(name);
    }
    return matches;
  }

  /** Returns the names whose values have a type. It reads only their first bytes (Y3). A damaged value has no type. */
  async ofType(walk: Walk, type: string, names: readonly string[]): Promise<string[]> {
    const typeOf = (key: string): Promise<string | null> =>
      this.#keys
        .readHeader(key)
        .then((header) => header.typeOf(key))
        .catch((error) => (error instanceof ReplyError ? null : Promise.reject(error)));
    const matches: string[] = [];
    for (let start = 0; start < names.length; start += BATCH.keys) {
      const batch = names.slice(start, start + BATCH.keys);
      const types = await Promise.all(batch.map((name) => typeOf(walk.connection.prefix + name)));
      for (const [at, name] of batch.entries()) if (types[at] === type) matches.push(name);
      await turnEnd(this.#ports.timers);
      checkWalk(walk);
    }
    return matches;
  }

  #pause(): Promise<void> | null {
    return this.#pacer.pause(this.#ports.clock.monotonicMs());
  }

  /**
   * Deletes the keys of a walk, except ephemeral keys and those that eviction also spares, such as the state of recipes.
   * @throws OutageError AMBIGUOUS if it fails after it has started to delete.
   */
  async deleteAll(walk: Walk): Promise<void> {
    const { audit } = walk.connection.gateway.node.context;
    const actor = actorOf(walk.connection);
    const command = walk.spansDatabases ? 'flushall' : 'flushdb';
    audit.record('gateway', actor, command, walk.prefix);
    let hasStarted = false;
    try {
      for await (const batch of this.all(walk)) {
        const keys = batch.filter((key) => !key.endsWith(KEEP_SUFFIX) && !key.startsWith(ELECTION_PREFIX)).map(bytesOf);
        hasStarted ||= keys.length > 0;
        if (audit.hasPrefixes) for (const key of keys) audit.recordWrite(actor, command, key);
        await awaitAllWrites(keys.map((key) => this.#keys.client.delete(key).catch(skipEphemeralKey)));
      }
    } catch (error) {
      if (!hasStarted || !(error instanceof KeyvalError)) throw error;
      throw new OutageError(true, `some keys may remain; repeat the command: ${bytesOfText(error.message)}`);
    }
  }

  async *#batches(walk: Walk, entries: Entries): AsyncGenerator<string[]> {
    const batch: string[] = [];
    let bytes = 0;
    for await (const { keyBytes } of entries) {
      bytes += keyBytes.length;
      if (batch.push(latin1Of(keyBytes, 0, keyBytes.length)) < BATCH.keys && bytes < BATCH.bytes) continue;
      checkWalk(walk);
      yield batch.splice(0);
      bytes = 0;
      await turnEnd(this.#ports.timers);
    }
    checkWalk(walk);
    yield batch;
  }
}

function includes({ connection, spansDatabases, scriptDatabase }: Walk, key: string): boolean {
  if (isRecord(key)) return false;
  return spansDatabases === true || scriptDatabase !== undefined || databasePrefixOf(key) === connection.prefix;
}

/** Returns the first key of the next page. A scan that has entered another numbered database skips the rest of it. */
function resumeKeyOf({ connection }: Walk, { after, last }: Position): Uint8Array {
  const prefix = databasePrefixOf(after);
  if (prefix === '' || prefix === connection.prefix) return keyAfter(bytesOf(after));
  return bytesOf(last.startsWith(prefix) ? last : endOfPrefix(prefix));
}

/** Returns the first key after those with a prefix that ends with '/'. The next byte is '0'. */
function endOfPrefix(prefix: string): string {
  return `${prefix.slice(0, -1)}0`;
}

/** Returns a key above `least` and at most `greatest`, halfway between the first bytes in which they differ. */
function keyBetween(least: string, greatest: string): string {
  let at = 0;
  while (least[at] === greatest[at]) at += 1;
  return greatest.slice(0, at) + String.fromCharCode(((least.codePointAt(at) ?? 0) + greatest.charCodeAt(at) + 1) >> 1);
}

/** Ends a walk that has lost its permission, or a listing that has lost its client. A flush outlives its client. */
export function checkWalk({ connection, right, prefix, noun, scriptDatabase }: Walk): void {
  const { user } = connection;
  const bytes = bytesOf(prefix);
  if (!user.may(right, bytes)) throw new KeyvalError('KV_FORBIDDEN', forbiddenText(user, right, bytes, noun));
  if (right === 'read' && connection.isClosed && scriptDatabase === undefined)
    throw new KeyvalError('KV_CLOSED', 'the connection has closed');
}
