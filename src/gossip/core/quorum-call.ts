/**
 * Runs one quorum read or write of a gossiped key. The request goes to the key's n replicas, and the call completes
 * when enough of them have replied (V20 to V22).
 */
import { KeyvalError } from '../../errors.ts';
import { compareStamps, type Entry, newestOf, quoteKey } from './map/entry.ts';
import { isLive, type Member } from './members/member.ts';
import type { Parts } from './parts.ts';
import type { Quorum } from './ports.ts';
import type { Reply, Request } from './wire/messages.ts';

const RETRY_MS = 50;

export class QuorumCall {
  readonly #parts: Parts;
  readonly #key: string;
  readonly #quorum: Quorum;
  readonly #deadlineMs: number;
  readonly #majority: number;
  #replicas: readonly Member[] = [];
  #isWritten = false;

  constructor(parts: Parts, key: string, quorum: Quorum) {
    this.#parts = parts;
    this.#key = key;
    this.#quorum = quorum;
    this.#deadlineMs = parts.context.nowMs + quorum.timeoutMs;
    this.#majority = Math.floor(quorum.n / 2) + 1;
  }

  /**
   * Returns the newest entry among the replies, after read repair if they differ. Returns null if there is no entry.
   */
  async get(): Promise<Entry | null> {
    const { needed } = this.#quorum;
    await this.#selectReplicas(needed);
    const results = await this.#read(needed);
    const newest = newestOf(results);
    if (newest === null) return null;
    const agree = results.every((result) => result !== null && compareStamps(result, newest) === 0);
    const entry = agree ? newest : await this.#repair(newest, results.includes(null));
    if (entry !== null) this.#parts.applyRemote(entry);
    return entry;
  }

  async set(value: Uint8Array | null): Promise<void> {
    const { needed } = this.#quorum;
    await this.#selectReplicas(Math.max(needed, this.#majority));
    const entry = this.#parts.write(this.#key, value, newestOf(await this.#read(this.#majority)));
    this.#isWritten = true;
    await this.#write(entry, needed);
  }

  get #leftMs(): number {
    const { context } = this.#parts;
    return context.isStopped ? 0 : this.#deadlineMs - context.nowMs;
  }

  async #selectReplicas(needed: number): Promise<void> {
    const parts = this.#parts;
    while (!parts.isSynced) {
      if (this.#leftMs <= 0)
        throw this.#error(`this member did not sync with the group within ${this.#quorum.timeoutMs} ms`);
      await parts.context.sleep(Math.min(RETRY_MS, this.#leftMs));
    }
    // Wait for enough members to join. The first member of a group counts as synced at once, and may get a call just
    // before the others arrive.
    while (parts.placement.of(this.#key, needed).length < needed && this.#leftMs > 0)
      await parts.context.sleep(Math.min(RETRY_MS, this.#leftMs));
    const replicas = parts.placement.of(this.#key, this.#quorum.n);
    this.#replicas = replicas.filter(isLive);
    if (this.#replicas.length >= needed) return;
    const dead = replicas.filter((member) => !isLive(member));
    const why = dead.length > 0 ? `dead: ${namesOf(dead)}` : 'no other members have joined';
    throw this.#error(
      `need ${needed} of ${this.#quorum.n} replicas, but found only ${this.#replicas.length} alive (${why})`,
    );
  }

  #read(needed: number): Promise<(Entry | null)[]> {
    return this.#gather({ kind: 'read', key: this.#key }, needed, (reply) =>
      reply.kind === 'found' && reply.isSynced ? reply.entry : undefined,
    );
  }

  /**
   * Writes the newest entry back to the replicas (read repair). Returns the entry that the read should return, or null
   * if a replica reports that the entry was deleted.
   * @param mayBeDeleted True if some replica had no entry. That replica may have dropped a tombstone that others still
   *   hold, so a newer entry reported during the repair takes precedence.
   */
  async #repair(entry: Entry, mayBeDeleted: boolean): Promise<Entry | null> {
    const replies = await this.#write(entry, Math.max(this.#quorum.needed, this.#majority));
    const later = mayBeDeleted ? newestOf(replies.map((reply) => reply.later)) : null;
    if (later !== null) return this.#repair(later, false);
    return replies.some(({ outcome }) => outcome === 'gone') ? null : entry;
  }

  #write(entry: Entry, needed: number): Promise<Extract<Reply, { kind: 'written' }>[]> {
    return this.#gather({ kind: 'write', entry }, needed, (reply) =>
      reply.kind === 'written' && reply.outcome !== 'refused' ? reply : undefined,
    );
  }

  /**
   * Sends `request` to all live replicas and returns the results once there are `needed` of them. A replica is retried
   * until `resultOf` returns a result for its reply. Throws if the deadline passes first.
   */
  async #gather<T>(request: Request, needed: number, resultOf: (reply: Reply) => T | undefined): Promise<T[]> {
    const { context, members, requests } = this.#parts;
    const results = new Map<Member, T>();
    const enough = Promise.withResolvers<void>();
    const query = async (member: Member): Promise<void> => {
      do {
        const reply = await (member === members.self
          ? this.#parts.handleRequest(request, member.id)
          : requests.request(member, request));
        const result = reply === null ? undefined : resultOf(reply);
        if (result !== undefined) {
          if (results.set(member, result).size >= needed) enough.resolve();
          return;
        }
        await context.sleep(RETRY_MS);
      } while (results.size < needed && this.#leftMs > 0);
    };
    for (const member of this.#replicas) void query(member);
    await context.withTimeout(this.#leftMs, enough.promise);
    if (results.size >= needed) return [...results.values()];
    const silent = namesOf(this.#replicas.filter((member) => !results.has(member)));
    const { n, timeoutMs } = this.#quorum;
    throw this.#error(
      `need ${needed} of ${n} replicas, but only ${results.size} replied within ${timeoutMs} ms${silent && ` (no reply from ${silent})`}`,
    );
  }

  #error(why: string): KeyvalError {
    const { isStopped } = this.#parts.context;
    const text = `no quorum for ${quoteKey(this.#key)}: ${isStopped ? 'this member has shut down' : why}`;
    if (this.#isWritten)
      return new KeyvalError('KV_AMBIGUOUS', `${text}; the write is still spreading by gossip and may take effect`);
    return new KeyvalError(isStopped ? 'KV_CLOSED' : 'KV_NO_QUORUM', `${text}; nothing was changed`);
  }
}

function namesOf(members: readonly Member[]): string {
  return members.map(({ name }) => JSON.stringify(name)).join(', ');
}
