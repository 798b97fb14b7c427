/**
 * Represents a lock held by a client in the chaos lock scenario. Performs fenced writes under the lock, and records
 * them and the lock's lifetime in the history.
 */
import type { Client, KeyvalError, Lock, ReleaseOptions } from '../../../src/index.ts';
import { systemClock } from '../../../src/io/process/clock.ts';
import { hotKey, sumIn, sumText } from './hot-keys.ts';
import type { Journal } from './journal.ts';
import type { LoopOptions } from './loop.ts';

const NS_PER_MS = 1e6;

/** In the history, this suffix of a client's name marks the writes that it sent right after resuming from SIGSTOP. */
export const WOKEN = '/woken';
/** In the history, this suffix of a client's name marks a lock that was lost instead of released. */
export const LOST = '/lost';

export class Claim {
  readonly lock: Lock;
  readonly #tag: number;
  readonly #client: Client;
  readonly #journal: Journal;
  readonly #owner: string;
  #writes = 0;

  constructor({ client, journal, owner }: LoopOptions, lock: Lock, tag: number) {
    this.#client = client;
    this.#journal = journal;
    this.#owner = owner;
    this.lock = lock;
    this.#tag = tag;
    lock.on('lost', ({ cause, error }) => {
      this.#recordEnd(LOST);
      journal.note('lost', owner, cause, error.message);
    });
  }

  get #terms(): { readonly s: string; readonly token: string } {
    return { s: this.#owner, token: `${this.lock.token}` };
  }

  #name(key: string): string {
    this.#writes += 1;
    return `${this.#owner} ${key.slice(0, 1)}${this.lock.token}.${this.#writes}`;
  }

  /** Records in the history that the client considers the lock held from now until its lease expires. */
  recordLease(): void {
    // The clock is read first, so that if the process is paused here, the recorded lease is too short, not too long.
    const nowNs = this.#journal.nowNs();
    const { leaseUntilMs } = this.#client.dispatcher.session.at(this.lock.partition);
    const leftMs = leaseUntilMs - systemClock.monotonicMs();
    if (leftMs <= 0 || !this.lock.held) return;
    const terms = { ...this.#terms, ttl: Math.floor(leftMs * NS_PER_MS) };
    const id = this.#journal.call(this.#owner, 'renew', this.lock.key as string, terms, nowNs);
    this.#journal.answered(id, { ok: true }, nowNs);
  }

  /**
   * Sends a write with the lock's fencing token, and returns whether its outcome is known. Set `asWoken` if the process
   * has just resumed from SIGSTOP, so that the history marks the write accordingly.
   */
  async write(asWoken = false): Promise<boolean> {
    const key = hotKey('guard', this.#tag);
    const value = this.#name('guard');
    const who = asWoken ? `${this.#owner}${WOKEN}` : this.#owner;
    const fence = { key: this.lock.key, token: this.lock.token };
    const id = this.#journal.call(who, 'fwrite', key, { token: `${fence.token}` });
    try {
      await this.#client.put(key, value, { fence });
      this.#journal.answered(id, { ok: true });
      return true;
    } catch (error) {
      const isRefused = codeOf(error) === 'KV_FENCED';
      if (isRefused) this.#journal.answered(id, { ok: false });
      else this.#journal.failed(id, who, error);
      return isRefused;
    }
  }

  /**
   * Reads a counter key and writes it back incremented, with the lock's fencing token. If two clients held the lock at
   * the same time, an increment would be lost, which the final check of the counter detects.
   */
  async count(): Promise<void> {
    const key = hotKey('count', this.#tag);
    const sum = await this.#read(key);
    if (sum === null) return;
    const value = sumText(sum + 1, this.#name('count'));
    const token = `${this.lock.token}`;
    const write = this.#journal.call(this.#owner, 'fwrite', key, { token });
    const put = this.#journal.call(this.#owner, 'put', key, { v: value });
    try {
      const revision = await this.#client.put(key, value, { fence: this.lock });
      this.#journal.answered(write, { ok: true });
      this.#journal.answered(put, { ver: `${revision}` });
    } catch (error) {
      if (codeOf(error) === 'KV_FENCED') this.#journal.answered(write, { ok: false });
      else this.#journal.failed(write, this.#owner, error);
      this.#journal.failed(put, this.#owner, error);
    }
  }

  async #read(key: string): Promise<number | null> {
    const id = this.#journal.call(this.#owner, 'get', key, {});
    try {
      const entry = await this.#client.getEntry(key);
      this.#journal.answered(id, entry === null ? { v: null } : { v: entry.value, ver: `${entry.revision}` });
      return sumIn(entry?.value ?? null);
    } catch (error) {
      this.#journal.failed(id, this.#owner, error);
      return null;
    }
  }

  /**
   * A lock request can also fetch the value stored under the lock's key. This records that value in the history, as if
   * a get of the key had been sent at `sentNs`.
   */
  recordFetch(sentNs: number): void {
    const { value, revision } = this.lock;
    const id = this.#journal.call(this.#owner, 'get', this.lock.key as string, {}, sentNs);
    this.#journal.answered(id, value === null ? { v: null } : { v: value, ver: `${revision}` });
  }

  /** Records a release in the history: from now on, the client no longer considers the lock held. */
  #recordEnd(how = ''): number {
    return this.#journal.call(`${this.#owner}${how}`, 'release', this.lock.key as string, this.#terms);
  }

  /** Releases the lock, unless it has been lost. */
  async release({ confirm = false }: Pick<ReleaseOptions, 'confirm'> = {}): Promise<void> {
    if (!this.lock.held) return;
    const id = this.#recordEnd();
    try {
      await this.lock.release({ confirm });
      if (confirm) this.#journal.answered(id, { ok: true });
    } catch (error) {
      this.#releaseFailed(id, error);
    }
  }

  #releaseFailed(id: number, error: unknown): void {
    if (codeOf(error) === 'KV_NOT_HELD') this.#journal.answered(id, { ok: false });
    else this.#journal.doubtful(id, this.#owner, error);
  }

  /** Increments the value stored under the lock's key and releases the lock, in one atomic request. */
  async releaseCounting(): Promise<void> {
    if (!this.lock.held) return;
    const value = sumText(sumIn(this.lock.value) + 1, this.#name('lock'));
    const put = this.#journal.call(this.#owner, 'put', this.lock.key as string, { v: value });
    const released = this.#recordEnd();
    try {
      await this.lock.release({ value });
      this.#journal.answered(put, {});
      this.#journal.answered(released, { ok: true });
    } catch (error) {
      this.#journal.failed(put, this.#owner, error);
      this.#releaseFailed(released, error);
      if (this.lock.held) await this.lock.release();
    }
  }
}

function codeOf(error: unknown): string | undefined {
  return (error as KeyvalError).code;
}
