/**
 * Sends the load generator's requests and records them in a history file (format kvh/1) for consistency checks. Each
 * request loop appears in the history as a separate client and lock owner, because a lock held by one loop blocks the
 * other loops even though they share a session. Releases wait for the reply, so that the history shows when each lock
 * became free.
 */
import { type Client, type Entry, KeyvalError, type Lock, type SwapResult } from '../../src/index.ts';
import type { HistoryWriter, Outcome } from './history-writer.ts';
import { LOCK_WAIT_MS, type Requests } from './requests.ts';
import { inHistory } from './values.ts';

const NOT_GRANTED = '"got":false';

export interface RecordedRequestsOptions {
  readonly client: Client;
  readonly history: HistoryWriter;
  /** The client name under which this request loop's operations are recorded in the history file. */
  readonly owner: string;
  readonly valueBytes: number;
}

/** Describes how to send a request, and how to record it and its reply in the history. */
interface Recorded<T> {
  readonly kind: string;
  readonly key: string;
  readonly question?: string;
  readonly send: () => Promise<T>;
  readonly answer: (result: T) => string;
  /**
   * For a request with an expected negative outcome, such as a busy lock: the error code that signals this outcome, and
   * the reply to record in the history instead of an error.
   */
  readonly rejection?: { readonly code: string; readonly answer: string };
}

export class RecordedRequests implements Requests {
  readonly #client: Client;
  readonly #history: HistoryWriter;
  readonly #owner: string;
  readonly #valueBytes: number;

  constructor({ client, history, owner, valueBytes }: RecordedRequestsOptions) {
    this.#client = client;
    this.#history = history;
    this.#owner = owner;
    this.#valueBytes = valueBytes;
  }

  async #record<T>({ kind, key, question = '', send, answer, rejection }: Recorded<T>): Promise<T> {
    const level = kind === 'get' ? '"lvl":"lin",' : '';
    const id = this.#history.call(this.#owner, kind, `"k":"${key}",${level}`, question);
    try {
      const result = await send();
      this.#history.ret(id, 'ok', answer(result));
      return result;
    } catch (error) {
      const code = error instanceof KeyvalError ? error.code : null;
      if (code !== null && code === rejection?.code) this.#history.ret(id, 'ok', rejection.answer);
      else this.#history.ret(id, outcomeOf(error));
      throw error;
    }
  }

  async get(key: string): Promise<string | null> {
    const entry = await this.getEntry(key);
    return entry === null ? null : entry.value;
  }

  getEntry(key: string): Promise<Entry<string> | null> {
    return this.#record({
      kind: 'get',
      key,
      send: () => this.#client.getEntry(key),
      answer: (entry) => (entry === null ? '"v":null' : `${this.#value('v', entry.value)},"ver":"${entry.revision}"`),
    });
  }

  put(key: string, value: string): Promise<bigint> {
    const send = (): Promise<bigint> => this.#client.put(key, value);
    return this.#record({ kind: 'put', key, question: this.#value('v', value), send, answer: version });
  }

  delete(key: string): Promise<boolean> {
    const send = (): Promise<boolean> => this.#client.delete(key);
    return this.#record({ kind: 'del', key, send, answer: (found) => `"found":${found}` });
  }

  cas(key: string, revision: bigint, value: string): Promise<SwapResult> {
    return this.#record({
      kind: 'cas',
      key,
      question: `"ver":"${revision}",${this.#value('to', value)}`,
      send: () => this.#client.cas(key, revision, value),
      answer: (swap) => `"ok":${swap.ok},${version(swap.revision)}`,
    });
  }

  incr(key: string): Promise<bigint> {
    const send = (): Promise<bigint> => this.#client.incr(key);
    return this.#record({ kind: 'incr', key, send, answer: (sum) => `"v":"${sum}"` });
  }

  lock(key: string): Promise<Lock> {
    return this.#record({
      kind: 'acquire',
      key,
      question: this.#session,
      send: () => this.#client.lock(key, { waitMs: LOCK_WAIT_MS }),
      answer: granted,
      rejection: { code: 'KV_LOCK_BUSY', answer: NOT_GRANTED },
    });
  }

  tryLock(key: string): Promise<Lock | null> {
    return this.#record({
      kind: 'acquire',
      key,
      question: this.#session,
      send: () => this.#client.tryLock(key),
      answer: (lock) => (lock === null ? NOT_GRANTED : granted(lock)),
    });
  }

  async release(lock: Lock): Promise<void> {
    await this.#record({
      kind: 'release',
      key: lock.key as string,
      question: `${this.#session},"token":"${lock.token}"`,
      send: () => lock.release({ confirm: true }),
      answer: () => '"ok":true',
      rejection: { code: 'KV_NOT_HELD', answer: '"ok":false' },
    });
  }

  /** Records in the history file that the client is about to close, which releases all locks of this request loop. */
  leave(): void {
    this.#history.call(this.#owner, 'close', '', this.#session);
  }

  get #session(): string {
    return `"s":"${this.#owner}"`;
  }

  #value(name: string, value: string): string {
    return `"${name}":"${inHistory(value, this.#valueBytes)}"`;
  }
}

function version(revision: bigint): string {
  return `"ver":"${revision}"`;
}

function granted(lock: Lock): string {
  return `"got":true,"token":"${lock.token}"`;
}

function outcomeOf(error: unknown): Outcome {
  return error instanceof KeyvalError && error.outcome === 'not-done' ? 'fail' : 'unknown';
}
