/** Walks the cluster's keys in byte order for SCAN and its relatives, within a share of the node's time and memory. */

import { keyAfter } from '../base/byte-order.ts';
import { ELECTION_PREFIX, KEEP_SUFFIX } from '../base/protected-keys.ts';
import { databasePrefixOf } from '../base/redis-databases.ts';
import { skipEphemeralKey } from '../client/requests/delete-prefix.ts';
import { awaitAllWrites } from '../client/requests/many-keys.ts';
import { KeyvalError } from '../errors.ts';
import type { Clients } from '../gateway/clients.ts';
import { forbiddenText, type Right } from '../node/access/user.ts';
import type { NodePorts } from '../node/ports.ts';
import { Backoff, turnEnd } from '../waiting.ts';
import type { Connection } from './connection.ts';
import type { Position } from './cursors.ts';
import { OutageError } from './errors.ts';
import { bytesOf, type NativeKeys } from './execution/native-keys.ts';
import { Pacer } from './execution/pacer.ts';
import type { Glob } from './glob.ts';
import { bytesOfText, latin1Of } from './reply.ts';

/** A batch is the work of one event-loop turn. */
const BATCH = { keys: 256, bytes: 256 * 1024 } as const;
/** The limits of one SCAN, whatever its COUNT. */
const PAGE = { keys: 10_000, bytes: 1024 * 1024 } as const;
const ADMISSION_BACKOFF = { baseMs: 2, capMs: 100 } as const;

type Entries = AsyncIterable<{ readonly keyBytes: Uint8Array }>;

/** A command's walk over the keys with a prefix. */
export interface Walk {
  readonly connection: Connection;
  readonly right: Right;
  /** It includes the prefix of the database. */
  readonly prefix: string;
  /** True if the walk includes the keys of other databases than the connection's. */
  readonly spansDatabases?: boolean;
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

  /** Returns up to `count` keys after a position, and the position of the next page if there is one. */
  async page(walk: Walk, start: Position | null, count: number): Promise<{ keys: string[]; next: Position | null }> {
    const { prefix } = walk;
    // A client may change its pattern during a scan.
    const end = start?.last.slice(0, start.prefixLength) === prefix ? start.last : null;
    const limit = Math.min(count, PAGE.keys);
    const entries = this.#keys.client.range({
      prefix: bytesOf(prefix),
      ...(start !== null && { from: resumeKeyOf(walk, start) }),
      ...(end !== null && { to: keyAfter(bytesOf(end)) }),
      limit: limit + 1, // One additional key shows whether there is a next page.
      values: false,
    });
    const keys: string[] = [];
    let bytes = 0;
    for await (const batch of this.#batches(walk, entries)) {
      for (const key of batch) {
        if (keys.length === limit || bytes >= PAGE.bytes) {
          const [after, last] = [keys.at(-1) as string, end ?? (await this.#greatestKey(prefix))];
          return { keys, next: last > after ? { after, last, prefixLength: prefix.length } : null };
        }
        keys.push(key);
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

  /** Returns the names in the connection's database of the keys that match. */
  async matching(walk: Walk, glob: Glob, keys: readonly string[]): Promise<string[]> {
    const { clock } = this.#ports;
    const matches: string[] = [];
    for (const key of keys) {
      for (let pause = this.#pause(); pause !== null; pause = this.#pause()) await pause.then(() => checkWalk(walk));
      const startMs = clock.monotonicMs();
      const name = key.slice(walk.connection.prefix.length);
      if (includes(walk, key) && glob.matches(name)) matches.push(name);
      this.#pacer.charge(startMs);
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
    let hasStarted = false;
    try {
      for await (const batch of this.all(walk)) {
        const keys = batch.filter((key) => !key.endsWith(KEEP_SUFFIX) && !key.startsWith(ELECTION_PREFIX)).map(bytesOf);
        hasStarted ||= keys.length > 0;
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

function includes({ connection, spansDatabases }: Walk, key: string): boolean {
  return spansDatabases === true || databasePrefixOf(key) === connection.prefix;
}

/** Returns the first key of the next page. A scan that has entered another numbered database skips the rest of it. */
function resumeKeyOf({ connection }: Walk, { after, last }: Position): Uint8Array {
  const prefix = databasePrefixOf(after);
  if (prefix === '' || prefix === connection.prefix) return keyAfter(bytesOf(after));
  // The prefix ends with '/', and '0' is the next byte.
  return bytesOf(last.startsWith(prefix) ? last : `${prefix.slice(0, -1)}0`);
}

/** Ends a walk that has lost its permission, or a listing that has lost its client. A flush outlives its client. */
function checkWalk({ connection, right, prefix }: Walk): void {
  const { user } = connection;
  const bytes = bytesOf(prefix);
  if (!user.may(right, bytes)) throw new KeyvalError('KV_FORBIDDEN', forbiddenText(user, right, bytes));
  if (right === 'read' && connection.isClosed) throw new KeyvalError('KV_CLOSED', 'the connection has closed');
}
