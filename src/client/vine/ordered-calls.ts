/**
 * Sends a client's gossip reads and writes to a node in call order, one batch at a time. If the node fails, the first
 * unacknowledged call and all later ones are resent to another node.
 */

import { hasTrait, KeyvalError, rejectWithCaller } from '../../errors.ts';
import { type VineArguments, VineCommand } from '../../protocol/vine-codec.ts';
import { delay } from '../../waiting.ts';
import type { ClientPorts } from '../connection/node-link.ts';
import { isNodeLost, type NodeChoice, type VineNode } from './vine-node.ts';

const BATCH_CALLS = 64;
const BATCH_BYTES: number = 128 * 1024;
export const RETRY_MS = 100;

interface Call {
  readonly command: number;
  readonly key: string;
  readonly args: VineArguments;
  readonly calledAtMs: number;
  readonly resolve: (reply: unknown) => void;
  /** True if the call is a write that was sent without a definite outcome, so a node may have applied it. */
  isInDoubt: boolean;
}

export class OrderedCalls {
  readonly #choice: NodeChoice;
  readonly #ports: ClientPorts;
  readonly #timeoutMs: () => number;
  readonly #isFailingFast: () => boolean;
  readonly #ending: AbortController = new AbortController();
  #queue: Call[] = [];
  #isRunning = false;
  /**
   * When a call last completed. Timeouts run from this time at the earliest, so calls do not time out while the queue
   * is making progress.
   */
  #repliedAtMs: number = Number.NEGATIVE_INFINITY;

  /** While `isFailingFast` returns true, calls fail instead of waiting up to `timeoutMs` for a node. */
  constructor(choice: NodeChoice, ports: ClientPorts, timeoutMs: () => number, isFailingFast: () => boolean) {
    this.#choice = choice;
    this.#ports = ports;
    this.#timeoutMs = timeoutMs;
    this.#isFailingFast = isFailingFast;
  }

  call<T>(command: number, key = '', args: VineArguments = {}): Promise<T> {
    if (this.#isFailingFast())
      return Promise.reject(new KeyvalError('KV_UNREACHABLE', 'no node is available to serve kv.vine'));
    const calledAtMs = this.#ports.clock.monotonicMs();
    return new Promise<unknown>((resolve) =>
      this.#add({ command, key, args, calledAtMs, resolve, isInDoubt: false }),
    ) as Promise<T>;
  }

  end(): void {
    this.#ending.abort();
  }

  #add(call: Call): void {
    this.#queue.push(call);
    if (!this.#isRunning) void this.#run();
  }

  async #run(): Promise<void> {
    const { signal } = this.#ending;
    this.#isRunning = true;
    while (this.#queue.length > 0 && !signal.aborted) {
      try {
        await this.#sendBatch(await this.#choice.node());
      } catch (error) {
        this.#queue = this.#queue.filter((call) => this.#keepOrReject(call, error as KeyvalError));
        if (this.#queue.length > 0) await delay(this.#ports.timers, RETRY_MS, signal);
      }
    }
    for (const call of this.#queue.splice(0)) fail(call, new KeyvalError('KV_CLOSED', 'the vine has ended'));
    this.#isRunning = false;
  }

  #nextBatch(): Call[] {
    let count = 0;
    for (let bytes = 0; count < BATCH_CALLS && bytes < BATCH_BYTES; count += 1)
      bytes += this.#queue[count]?.args.value?.length ?? 0;
    return this.#queue.splice(0, count);
  }

  /**
   * Sends the next batch and settles its calls.
   * @throws KeyvalError if the node fails, after putting the unacknowledged calls back in the queue.
   */
  async #sendBatch(node: VineNode): Promise<void> {
    const plain: Call[] = [];
    const replies: Promise<unknown>[] = [];
    for (const call of this.#nextBatch()) {
      const reply = send(node, call);
      if (call.args.quorum !== undefined) reply.then(call.resolve, (error) => this.#onQuorumError(node, call, error));
      else {
        plain.push(call);
        replies.push(reply);
      }
    }
    for (const [index, result] of (await Promise.allSettled(replies)).entries()) {
      const call = plain[index] as Call;
      // Adopting the promise takes as many microtasks as `fail`, so the calls settle in order.
      if (result.status === 'fulfilled') call.resolve(replies[index]);
      else if (!isNodeLost(result.reason)) fail(call, result.reason);
      else {
        this.#choice.onNodeLost(node);
        this.#queue = [...plain.slice(index), ...this.#queue];
        throw result.reason;
      }
      this.#repliedAtMs = this.#ports.clock.monotonicMs();
    }
  }

  /**
   * Retries or rejects a failed quorum call. Quorum calls run outside the batch so that they do not block other calls.
   * A write that may have been applied is not retried, because it could overwrite a later, completed write (V22).
   */
  #onQuorumError(node: VineNode, call: Call, error: KeyvalError): void {
    if (isNodeLost(error)) this.#choice.onNodeLost(node);
    if (call.isInDoubt) fail(call, error);
    else if (this.#keepOrReject(call, error)) this.#add(call);
  }

  /** Returns true if the call should be retried after `error`. Otherwise rejects the call and returns false. */
  #keepOrReject(call: Call, error: KeyvalError): boolean {
    const waitedMs = this.#ports.clock.monotonicMs() - Math.max(call.calledAtMs, this.#repliedAtMs);
    if (isNodeLost(error) && waitedMs < this.#timeoutMs() && !this.#isFailingFast()) return true;
    fail(call, isNodeLost(error) ? new KeyvalError('KV_UNREACHABLE', error.message) : error);
    return false;
  }
}

async function send(node: VineNode, call: Call): Promise<unknown> {
  const { command, key, args, isInDoubt } = call;
  call.isInDoubt = command === VineCommand.set;
  return node.request(command, key, args).catch((error: KeyvalError) => {
    if (!hasTrait(error.code, 'unanswered')) call.isInDoubt = isInDoubt;
    throw error;
  });
}

function fail({ key, isInDoubt, resolve }: Call, cause: KeyvalError): void {
  const text = `the write of '${key}' may or may not have taken effect: ${cause.message}`;
  rejectWithCaller(resolve, isInDoubt ? new KeyvalError('KV_AMBIGUOUS', text, { cause }) : cause);
}
