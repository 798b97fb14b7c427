/**
 * The operations that the search has not linearized yet, sorted by invocation time. They form a doubly linked list in
 * two arrays ("dancing links", Knuth, TAOCP 7.2.2.1), so removing an operation and undoing the removal take constant
 * time.
 *
 * An operation may be linearized next if no other pending operation definitely completed before it was invoked:
 *
 *     a  ├────┤
 *     b    ├──────┤          a or b may be next, but not c, because a.ret < c.call
 *     c          ├───┤
 */

import type { RegisterOperation } from './register-operation.ts';

const END = -1;

export class PendingList {
  readonly #operations: readonly RegisterOperation[];
  readonly #next: Int32Array;
  readonly #previous: Int32Array;
  #head: number;
  /**
   * True if each client's operations must also be ordered by that client's own timestamps. This is needed only if the
   * history has clock skew.
   */
  readonly #byClient: boolean;

  /**
   * The earliest completion time among the pending operations that definitely took effect, or Infinity if none remain.
   * Updated by `enabled()`.
   */
  barrier: number = Number.POSITIVE_INFINITY;

  constructor(operations: readonly RegisterOperation[], byClient: boolean) {
    const { length } = operations;
    this.#operations = operations;
    this.#byClient = byClient;
    this.#next = Int32Array.from({ length }, (_, i) => (i + 1 < length ? i + 1 : END));
    this.#previous = Int32Array.from({ length }, (_, i) => i - 1);
    this.#head = length > 0 ? 0 : END;
  }

  remove(index: number): void {
    const next = this.#next[index] as number;
    const previous = this.#previous[index] as number;
    if (previous === END) this.#head = next;
    else this.#next[previous] = next;
    if (next !== END) this.#previous[next] = previous;
  }

  /** Reinserts a removed operation. Operations must be reinserted in the reverse order of their removal. */
  putBack(index: number): void {
    const next = this.#next[index] as number;
    const previous = this.#previous[index] as number;
    if (previous === END) this.#head = index;
    else this.#next[previous] = index;
    if (next !== END) this.#previous[next] = index;
  }

  /** Returns the operations that may be linearized next, sorted by invocation time. */
  enabled(): RegisterOperation[] {
    const enabled: RegisterOperation[] = [];
    this.barrier = Number.POSITIVE_INFINITY;
    for (let i = this.#head; i !== END; i = this.#next[i] as number) {
      const operation = this.#operations[i] as RegisterOperation;
      if (operation.call > this.barrier) break;
      if (operation.certain && operation.ret < this.barrier) this.barrier = operation.ret;
      enabled.push(operation);
    }
    return this.#byClient ? firstOfEachClient(enabled) : enabled;
  }
}

/** Filters out each operation that was sent after another operation of the same client in `enabled` had completed. */
function firstOfEachClient(enabled: readonly RegisterOperation[]): RegisterOperation[] {
  const firstReply = new Map<string, number>();
  for (const { certain, source } of enabled) {
    if (!certain) continue;
    const first = firstReply.get(source.client) ?? Number.POSITIVE_INFINITY;
    firstReply.set(source.client, Math.min(first, source.answeredAt));
  }
  return enabled.filter(({ source }) => source.sentAt <= (firstReply.get(source.client) ?? Number.POSITIVE_INFINITY));
}
