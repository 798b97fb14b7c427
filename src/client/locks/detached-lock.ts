/**
 * Locks whose holder is somewhere else (L3, L4). Each has a session of its own, which is renewed only when the holder asks, and of
 * which nothing is kept here: any client with the same owner renews or releases it, and closing a client ends none.
 */
import { writeU16, writeU32, writeU48 } from '../../base/bytes.ts';
import { hashSlot, partitionOfSlot } from '../../base/hash-slot.ts';
import { KeyvalError } from '../../errors.ts';
import * as op from '../../protocol/opcode.ts';
import * as layout from '../../protocol/write.ts';
import { type Grant, Shape } from '../connection/answers.ts';
import { naming } from '../input/naming.ts';
import { keepBody, keptIn } from '../renewal/keep.ts';
import { attachBody } from '../requests/attacher.ts';
import { requestBody } from '../requests/body-request.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { Operation } from '../requests/operation.ts';
import { retried } from '../requests/verdict.ts';

/** Only reads name the attachment of a grant, so one that a caller has made up changes nothing. */
export interface DetachedGrant {
  readonly attachment: bigint;
  readonly token: bigint;
}

export interface DetachedWait {
  /** Of the holder, as listings show it. */
  readonly name: string;
  readonly leaseMs: number;
  readonly waitMs: number;
  readonly signal: AbortSignal;
}

/** Of the session's only write. */
const SEQUENCE = 1;
const TIMEOUT_MS = 5000;
const PAUSE_MS_MAX = 100;

export class DetachedLock {
  readonly #dispatcher: Dispatcher;
  readonly #session: Uint8Array;
  readonly #key: Uint8Array;
  readonly #partition: number;
  /** The lease counts from no earlier than this, monotonic milliseconds. */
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

  /** L5: a wait that fails leaves nothing behind. @throws KeyvalError KV_LOCK_BUSY, the reason of the signal, … */
  async acquire(wait: DetachedWait): Promise<DetachedGrant> {
    const body = attachBody(this.#session, this.#partition, wait.leaseMs, new TextEncoder().encode(wait.name));
    const attachment = await this.#repeat((deadlineMs) => this.#ask<bigint>(op.ATCH, body, deadlineMs, Shape.revision));
    try {
      wait.signal.throwIfAborted();
      const grant = { attachment, token: await this.#waitInLine(attachment, wait) };
      if (!(await this.renew(grant)))
        throw new KeyvalError('KV_NO_SESSION', 'the lock was lost as soon as it was granted; ask for a longer lease');
      wait.signal.throwIfAborted();
      return grant;
    } catch (error) {
      // Where this fails too, the lease ends the session.
      const hasLeft = await this.#repeat((deadlineMs) => this.#leave(deadlineMs)).catch(() => false);
      const mayHold = !hasLeft && (this.renewedAtMs > 0 || wait.signal.aborted);
      if (mayHold) {
        const text = `the lock may be taken until its lease ends: ${(error as Error).message}`;
        throw naming(new KeyvalError('KV_AMBIGUOUS', text, { cause: error }), this.#key);
      }
      throw error instanceof KeyvalError ? naming(error, this.#key) : error;
    }
  }

  /** The session is renewed from here for as long as it waits. */
  async #waitInLine(attachment: bigint, { leaseMs, waitMs, signal }: DetachedWait): Promise<bigint> {
    const dispatcher = this.#dispatcher;
    const { promise, resolve, reject } = Promise.withResolvers<unknown>();
    const operation = new Operation(op.LCKK, '', null, this.#nowMs + TIMEOUT_MS, resolve, reject);
    operation.partition = this.#partition;
    operation.body = this.#write({ attachment, token: 0n }, Math.ceil(waitMs), 0);
    operation.timeoutMs = TIMEOUT_MS;
    operation.queuedUntilMs = operation.deadlineMs + waitMs;
    const keep = (): void => {
      timer = dispatcher.ports.timers.after(leaseMs / 4, keep);
      this.#keep(this.#nowMs + leaseMs).catch(() => undefined);
    };
    let timer = dispatcher.ports.timers.after(leaseMs / 4, keep);
    const giveUp = (): void => dispatcher.giveUp(operation, signal.reason as KeyvalError);
    signal.addEventListener('abort', giveUp);
    dispatcher.submit(operation);
    try {
      return ((await promise) as Grant).token;
    } finally {
      timer.cancel();
      signal.removeEventListener('abort', giveUp);
    }
  }

  /** False: the session has ended, or an operator has broken the lock (L14). */
  async renew(grant: DetachedGrant): Promise<boolean> {
    this.renewedAtMs = this.#nowMs;
    return this.#repeat(async (deadlineMs) => (await this.#keep(deadlineMs)) && this.#isHeld(grant, deadlineMs));
  }

  /** Resolves when the release is committed. False: the lock was not held. @throws KeyvalError KV_AMBIGUOUS, … */
  async release(grant: DetachedGrant): Promise<boolean> {
    if (!(await this.renew(grant))) return false;
    return this.#repeat(async (deadlineMs) => {
      await this.#leave(deadlineMs);
      return (await this.#isHeld(grant, deadlineMs)) ? null : true;
    }).catch((cause: Error) => {
      throw new KeyvalError('KV_AMBIGUOUS', `the lock may or may not be released: ${cause.message}`, { cause });
    });
  }

  /** Null: the node that was asked cannot tell. */
  async #keep(deadlineMs: number): Promise<boolean | null> {
    const kept = keptIn(await this.#ask(op.KEEP, keepBody(this.#session, [this.#partition]), deadlineMs));
    return kept.elsewhere.size > 0 ? null : kept.renewed.size > 0;
  }

  async #leave(deadlineMs: number): Promise<true | null> {
    const kept = keptIn(await this.#ask(op.CLOS, keepBody(this.#session, [this.#partition]), deadlineMs));
    return kept.renewed.size > 0 || null;
  }

  async #isHeld(grant: DetachedGrant, deadlineMs: number): Promise<boolean> {
    const body = this.#write(grant, layout.WantSpan.ask, 4);
    writeU32(body, body.length - 4, SEQUENCE);
    try {
      await this.#ask(op.WANT, body, deadlineMs, Shape.nothing);
      return true;
    } catch (error) {
      const { code } = error as KeyvalError;
      if (code === 'KV_NOT_HELD' || code === 'KV_NO_SESSION') return false;
      throw error;
    }
  }

  #write({ attachment, token }: DetachedGrant, span: number, payloadBytes: number): Uint8Array {
    const body = Buffer.alloc(layout.WRITE_KEY + this.#key.length + payloadBytes);
    writeU32(body, 0, TIMEOUT_MS);
    body.writeBigUInt64BE(attachment, layout.WRITE_ATTACH_EPOCH);
    writeU32(body, layout.WRITE_SEQUENCE, SEQUENCE);
    writeU32(body, layout.WRITE_LOWEST_UNANSWERED, SEQUENCE);
    writeU48(body, layout.WRITE_SPAN, span);
    body.writeBigUInt64BE(token, layout.WRITE_EPOCH);
    writeU16(body, layout.WRITE_KEY_LENGTH, this.#key.length);
    body.set(this.#key, layout.WRITE_KEY);
    return body;
  }

  #ask<T = Uint8Array>(opcode: number, body: Uint8Array, deadlineMs: number, shape: number = Shape.raw): Promise<T> {
    return requestBody<T>(this.#dispatcher, { opcode, body, partition: this.#partition, deadlineMs, shape });
  }

  /** Until `step` gives something else than null: the dispatcher leaves it to the sender to repeat requests about sessions. */
  async #repeat<T>(step: (deadlineMs: number) => Promise<T | null>): Promise<T> {
    const deadlineMs = this.#nowMs + TIMEOUT_MS;
    for (let pauseMs = 1; ; pauseMs = Math.min(2 * pauseMs, PAUSE_MS_MAX)) {
      const isLate = (): boolean => this.#nowMs + pauseMs >= deadlineMs;
      const result = await step(deadlineMs).catch((error: KeyvalError) => {
        if (!retried(error.code) || isLate()) throw error;
        return null;
      });
      if (result !== null) return result;
      if (isLate()) throw new KeyvalError('KV_NO_QUORUM', `partition ${this.#partition} is not served at present`);
      await new Promise<void>((resolve) => this.#dispatcher.ports.timers.after(pauseMs, resolve));
    }
  }
}
