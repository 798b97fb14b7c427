/** Publishes the messages that a commit could not include, because their channels are in other slots (X10). */
import { Attempt } from '../../client/transactions/attempt.ts';
import { tagOf } from '../../client/transactions/operations.ts';
import type { KeyvalError } from '../../errors.ts';
import type { NodeContext } from '../../node/context.ts';
import { ATOMIC_BYTES_MAX, ATOMIC_LIMITS } from '../../protocol/atomic-codec.ts';
import type { NativeKeys } from './native-keys.ts';
import { type Message, stepOfMessage } from './overlay.ts';

/** The size of the messages in one request. It is well below the limit of a transaction, to allow for headers. */
const REQUEST_BYTES_MAX: number = ATOMIC_BYTES_MAX / 2;
const WARN_AGAIN_MS = 60_000;

export class Publisher {
  readonly #context: NodeContext;
  readonly #keys: NativeKeys;
  #lostCount = 0;
  #nextWarningMs: number = Number.NEGATIVE_INFINITY;

  constructor(context: NodeContext, keys: NativeKeys) {
    this.#context = context;
    this.#keys = keys;
  }

  /** Sends each slot's messages together and in order. It only logs a failure, because their units have committed. */
  async publish(messages: readonly Message[]): Promise<void> {
    const groups = Map.groupBy(messages, ({ channel }) => tagOf(channel));
    await Promise.all(groups.values().map((group) => this.#publishInSlot(group)));
  }

  async #publishInSlot(unsent: Message[]): Promise<void> {
    try {
      while (unsent.length > 0) {
        const steps = unsent.slice(0, countThatFit(unsent)).map(stepOfMessage);
        await new Attempt(this.#keys.client.transactionParts(), null).commit(steps, []);
        unsent.splice(0, steps.length);
      }
    } catch (error) {
      const { log, nowMs } = this.#context;
      this.#lostCount += unsent.length;
      if (nowMs < this.#nextWarningMs) return;
      this.#nextWarningMs = nowMs + WARN_AGAIN_MS;
      const fields = { messages: unsent.length, code: (error as KeyvalError).code, total: this.#lostCount };
      log.write('warn', 'Redis messages may not have been published', fields);
    }
  }
}

function countThatFit(messages: readonly Message[]): number {
  let bytes = 0;
  for (const [at, { channel, text }] of messages.entries()) {
    bytes += channel.length + text.length;
    if (at === ATOMIC_LIMITS.operations || (at > 0 && bytes > REQUEST_BYTES_MAX)) return at;
  }
  return messages.length;
}
