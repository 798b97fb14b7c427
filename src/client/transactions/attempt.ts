/**
 * One optimistic attempt of a transaction. Every request repeats the earlier reads as checks, so all reads of an attempt
 * come from one state, and its writes commit only in that state (C3).
 */
import { readBigU64, readU32 } from '../../base/bytes.ts';
import { KeyvalError } from '../../errors.ts';
import { AtomicKind, FAILED_REASON } from '../../protocol/atomic-codec.ts';
import { DONE_EPOCH, DONE_OUTCOME, DONE_PAYLOAD, DoneOutcome } from '../../protocol/client-codec.ts';
import { ATOM, MGET } from '../../protocol/opcode.ts';
import { encodeSteps, failedIndex, failureError, plainStep, revisionCheck, type Step } from './operations.ts';
import { requireSharedTag } from './shared-tag.ts';

/** Sends the requests of one transaction with its options. */
export interface TransactionLink {
  /** The number of partitions in the cluster, or 0 if it is not known yet. */
  readonly partitions: () => number;
  /** Sends ATOM or MGET to the partition of the first step, and returns the body of the reply. */
  send(opcode: number, first: Step, payload: Uint8Array): Promise<Uint8Array>;
}

export interface Committed {
  readonly revision: bigint;
  readonly sum: bigint;
}

const ENTRY_HEAD_BYTES = 12;

export class Attempt {
  /** The error that was thrown when a key changed after it had been read, or null if none has. */
  conflict: KeyvalError | null = null;
  /** The revision of the state in which the reads were last validated. */
  revision = 0n;
  readonly #link: TransactionLink;
  readonly #values: Map<string, Uint8Array | null> = new Map();
  readonly #checks: Step[] = [];

  constructor(link: TransactionLink) {
    this.#link = link;
  }

  get hasRead(): boolean {
    return this.#checks.length > 0;
  }

  /** Returns the value of a key that has been read, or null if the key does not exist. */
  valueOf(key: string): Uint8Array | null {
    return this.#values.get(key) ?? null;
  }

  /**
   * Reads the keys that have not been read yet. Only one call may be in flight. `checks` must also hold, and `indexes`
   * are their positions for error messages.
   * @throws KeyvalError KV_CONFLICT if a check fails or an earlier read is outdated.
   */
  async read(keys: readonly string[], checks: readonly Step[] = [], indexes: readonly number[] = []): Promise<void> {
    if (this.conflict !== null) throw this.conflict;
    const gets = [...new Set(keys)]
      .filter((key) => !this.#values.has(key))
      .map((key) => plainStep(AtomicKind.get, key));
    while (gets.length > 0) {
      const reply = await this.#request(MGET, [...checks, ...gets], indexes);
      this.revision = readBigU64(reply, DONE_EPOCH);
      let at = FAILED_REASON;
      do at = this.#take(reply, at, gets.shift());
      while (at < reply.length);
    }
  }

  /** Records the value at `reply[at]` as the result of `get`, and returns the offset of the next value. */
  #take(reply: Uint8Array, at: number, get: Step | undefined): number {
    const start = at + ENTRY_HEAD_BYTES;
    const end = start > reply.length ? start : start + readU32(reply, at + 8);
    if (get === undefined || end > reply.length)
      throw new KeyvalError('KV_BAD_FRAME', 'malformed transaction reply: its values do not match the request');
    const revision = readBigU64(reply, at);
    this.#values.set(get.key, revision === 0n ? null : reply.subarray(start, end));
    this.#checks.push(revisionCheck(get.key, revision));
    return end;
  }

  /**
   * Commits `steps` if no key has changed since it was read. `indexes` are their positions for error messages.
   * @throws KeyvalError KV_CONFLICT, KV_NOT_INTEGER or KV_FENCED if the transaction did not commit.
   */
  async commit(steps: readonly Step[], indexes: readonly number[]): Promise<Committed> {
    const reply = await this.#request(ATOM, steps, indexes);
    return { revision: readBigU64(reply, DONE_EPOCH), sum: BigInt.asIntN(64, readBigU64(reply, DONE_PAYLOAD)) };
  }

  async #request(opcode: number, steps: readonly Step[], indexes: readonly number[]): Promise<Uint8Array> {
    const reads = this.#checks.length;
    const all = reads === 0 ? steps : [...this.#checks, ...steps];
    requireSharedTag(all, this.#link.partitions());
    const reply = await this.#link.send(opcode, all[0] as Step, encodeSteps(all));
    if (reply[DONE_OUTCOME] === DoneOutcome.applied) return reply;
    if (reply[DONE_OUTCOME] !== DoneOutcome.refused)
      throw new KeyvalError('KV_BAD_FRAME', `malformed transaction reply: unknown outcome ${reply[DONE_OUTCOME]}`);
    const failed = failedIndex(reply);
    const error = failureError(reply, all[failed], indexes[failed - reads]);
    if (failed < reads) this.conflict = error;
    throw error;
  }
}
