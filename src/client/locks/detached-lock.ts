/**
 * Manages locks on behalf of a remote holder, such as an HTTP client (L3, L4). Each lock has its own session, which is
 * renewed only at the holder's request. This process retains no state for the lock: any client with the same owner ID
 * can renew or release it, and closing a client does not release it.
 */

import { writeU16, writeU32, writeU48 } from '../../base/bytes.ts';
import { hashSlot, partitionOfSlot } from '../../base/hash-slot.ts';
import { origins } from '../../base/origins.ts';
import { KeyvalError } from '../../errors.ts';
import * as op from '../../protocol/opcode.ts';
import * as layout from '../../protocol/write.ts';
import { Backoff, delay } from '../../waiting.ts';
import { decodeKeepReply, keepBody } from '../connection/keep-codec.ts';
import { type Grant, Shape } from '../connection/reply-decoders.ts';
import { withKeyInMessage } from '../input/key-in-errors.ts';
import { attachBody } from '../requests/attacher.ts';
import { requestBody } from '../requests/body-request.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { retried } from '../requests/error-classification.ts';
import { Operation } from '../requests/operation.ts';

/**
 * Identifies a granted lock by its fencing token and its attachment (the session's registration with the partition).
 * Only read requests include the attachment, so a forged value cannot change any state.
 */
export interface DetachedGrant {
  readonly attachment: bigint;
  readonly token: bigint;
}

export interface DetachedWait {
  /** The holder's name, as shown in lock listings. */
  readonly name: string;
  readonly leaseMs: number;
  readonly waitMs: number;
  readonly signal: AbortSignal;
  /** The mode, permits and label, as encoded by protocol/write.ts. It is empty for a plain exclusive lock. */
  readonly payload: Uint8Array;
}

const TIMEOUT_MS = 5000;
const RETRY_BACKOFF = { baseMs: 1, capMs: 100 };

export class DetachedLock {
  readonly #dispatcher: Dispatcher;
  readonly #session: Uint8Array;
  readonly #key: Uint8Array;
  readonly #partition: number;
  /** A lower bound for the start of the current lease, in monotonic milliseconds. */
  renewedAtMs = 0;

  constructor(dispatcher: Dispatcher, session: Uint8Array, key: Uint8Array) {
    this.#dispatcher = dispatcher;
    this.#session = session;
    this.#key = key;
    this.#partition = partitionOfSlot(hashSlot(key, 0, key.length), dispatcher.router.partitions);
  }

  get #nowMs(): number {
    return this.#dispatcher.ports.clock.monotonicMs();
  }

  /**
   * Waits for the lock and returns the grant, with the index of its slot if it is a permit (C24). On failure, it
   * closes the session so that no queued request or lock remains (L5).
   * @throws KeyvalError KV_LOCK_BUSY after `waitMs`; the signal's reason if it aborts; KV_AMBIGUOUS if the lock may
   *   have been granted and the session could not be closed.
   */
  async acquire(wait: DetachedWait): Promise<DetachedGrant & { readonly slot: number | null }> {
    const body = attachBody(this.#session, this.#partition, wait.leaseMs, new TextEncoder().encode(wait.name));
    const attachment = await this.#retry((deadlineMs) =>
      this.#request<bigint>(op.ATCH, body, deadlineMs, Shape.revision),
    );
    try {
      wait.signal.throwIfAborted();
      const { token, slots } = await this.#waitForGrant(attachment, wait);
      const grant = { attachment, token, slot: slots?.[0] ?? null };
      // The primary may have shortened the lease, so the grant must not be returned without this renewal (L21).
      if (!(await this.renew(grant)))
        throw new KeyvalError('KV_NO_SESSION', 'the lock was lost as soon as it was granted; request a longer lease');
      wait.signal.throwIfAborted();
      return grant;
    } catch (error) {
      // If closing the session also fails, the session ends when its lease expires.
      const hasLeft = await this.#retry((deadlineMs) => this.#closeSession(deadlineMs)).catch(() => false);
      const mayHold = !hasLeft && (this.renewedAtMs > 0 || wait.signal.aborted);
      if (mayHold) {
        const text = `the lock may stay held until its lease expires: ${(error as Error).message}`;
        throw withKeyInMessage(new KeyvalError('KV_AMBIGUOUS', text, { cause: error }), this.#key);
      }
      throw error instanceof KeyvalError ? withKeyInMessage(error, this.#key) : error;
    }
  }

  /**
   * Queues the lock request and resolves with its grant. It keeps renewing the session while the request waits.
   */
  async #waitForGrant(attachment: bigint, { leaseMs, waitMs, signal, payload }: DetachedWait): Promise<Grant> {
    const dispatcher = this.#dispatcher;
    const { promise, resolve, reject } = Promise.withResolvers<unknown>();
    const operation = new Operation(op.LCKK, '', null, this.#nowMs + TIMEOUT_MS, resolve, reject);
    operation.partition = this.#partition;
    operation.body = this.#encodeWrite({ attachment, token: 0n }, Math.ceil(waitMs), payload);
    operation.timeoutMs = TIMEOUT_MS;
    operation.queuedUntilMs = operation.deadlineMs + waitMs;
    const keep = (): void => {
      timer = dispatcher.ports.timers.after(leaseMs / 4, keep);
      this.#renewSession(this.#nowMs + leaseMs).catch(() => undefined);
    };
    let timer = dispatcher.ports.timers.after(leaseMs / 4, keep);
    const giveUp = (): void => dispatcher.giveUp(operation, signal.reason as KeyvalError);
    signal.addEventListener('abort', giveUp);
    dispatcher.submit(operation);
    try {
      return (await promise) as Grant;
    } finally {
      timer.cancel();
      signal.removeEventListener('abort', giveUp);
    }
  }

  /** Renews the lock's lease. Returns false if the session has ended or an operator has broken the lock (L14). */
  async renew(grant: DetachedGrant): Promise<boolean> {
    this.renewedAtMs = this.#nowMs;
    return this.#retry(async (deadlineMs) => (await this.#renewSession(deadlineMs)) && this.#isHeld(grant, deadlineMs));
  }

  /**
   * Releases the lock and resolves when the release is committed. Returns false if the lock was not held. It closes the
   * session instead of sending ULKK, because a write would have to trust the caller's attachment (L20).
   * @throws KeyvalError KV_AMBIGUOUS if the release could not be confirmed.
   */
  async release(grant: DetachedGrant): Promise<boolean> {
    if (!(await this.renew(grant))) return false;
    return this.#retry(async (deadlineMs) => {
      await this.#closeSession(deadlineMs);
      return (await this.#isHeld(grant, deadlineMs)) ? null : true;
    }).catch((cause: Error) => {
      throw new KeyvalError('KV_AMBIGUOUS', `the lock may or may not be released: ${cause.message}`, { cause });
    });
  }

  /**
   * Renews the session and returns whether it still exists, or null if the queried node does not serve the partition.
   */
  async #renewSession(deadlineMs: number): Promise<boolean | null> {
    const keepReply = decodeKeepReply(
      await this.#request(op.KEEP, keepBody(this.#session, [this.#partition]), deadlineMs),
    );
    return keepReply.elsewhere.size > 0 ? null : keepReply.renewed.size > 0;
  }

  async #closeSession(deadlineMs: number): Promise<true | null> {
    const keepReply = decodeKeepReply(
      await this.#request(op.CLOS, keepBody(this.#session, [this.#partition]), deadlineMs),
    );
    return keepReply.renewed.size > 0 || null;
  }

  async #isHeld(grant: DetachedGrant, deadlineMs: number): Promise<boolean> {
    const body = this.#encodeWrite(grant, layout.WantSpan.ask, new Uint8Array(4));
    writeU32(body, body.length - 4, origins.sequence);
    try {
      await this.#request(op.WANT, body, deadlineMs, Shape.nothing);
      return true;
    } catch (error) {
      const { code } = error as KeyvalError;
      if (code === 'KV_NOT_HELD' || code === 'KV_NO_SESSION') return false;
      throw error;
    }
  }

  #encodeWrite({ attachment, token }: DetachedGrant, span: number, payload: Uint8Array): Uint8Array {
    const body = Buffer.alloc(layout.WRITE_KEY + this.#key.length + payload.length);
    writeU32(body, 0, TIMEOUT_MS);
    body.writeBigUInt64BE(attachment, layout.WRITE_ATTACH_EPOCH);
    writeU32(body, layout.WRITE_SEQUENCE, origins.sequence);
    writeU32(body, layout.WRITE_LOWEST_UNANSWERED, origins.sequence);
    writeU48(body, layout.WRITE_SPAN, span);
    body.writeBigUInt64BE(token, layout.WRITE_EPOCH);
    writeU16(body, layout.WRITE_KEY_LENGTH, this.#key.length);
    body.set(this.#key, layout.WRITE_KEY);
    body.set(payload, layout.WRITE_KEY + this.#key.length);
    return body;
  }

  #request<T = Uint8Array>(
    opcode: number,
    body: Uint8Array,
    deadlineMs: number,
    shape: number = Shape.raw,
  ): Promise<T> {
    return requestBody<T>(this.#dispatcher, { opcode, body, partition: this.#partition, deadlineMs, shape });
  }

  /**
   * Retries `step` with exponential backoff until it returns a non-null result or the timeout expires. The dispatcher
   * does not retry session requests itself.
   */
  async #retry<T>(step: (deadlineMs: number) => Promise<T | null>): Promise<T> {
    const deadlineMs = this.#nowMs + TIMEOUT_MS;
    const backoff = new Backoff(RETRY_BACKOFF);
    for (;;) {
      const pauseMs = backoff.next();
      const isLate = (): boolean => this.#nowMs + pauseMs >= deadlineMs;
      const result = await step(deadlineMs).catch((error: KeyvalError) => {
        if (!retried(error.code) || isLate()) throw error;
        return null;
      });
      if (result !== null) return result;
      if (isLate()) throw new KeyvalError('KV_NO_QUORUM', `partition ${this.#partition} is currently unavailable`);
      await delay(this.#dispatcher.ports.timers, pauseMs);
    }
  }
}
