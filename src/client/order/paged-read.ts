/**
 * Orders a read-only `atomic` call, which needs further requests only if its values exceed one page (R29). A
 * reservation would keep later writes from being pipelined. Instead, the first request retains its position after a
 * large reply.
 */
import type { Operation } from '../requests/operation.ts';

/** For the first request of each call, a promise that resolves when the call ends. */
export const pagedReadEnds: WeakMap<Operation, Promise<void>> = new WeakMap();

export class PagedRead {
  readonly #ended: PromiseWithResolvers<void> = Promise.withResolvers();
  #hasStarted = false;

  /** Prepares a request of the call before it is submitted. */
  add(request: Operation): void {
    if (this.#hasStarted) request.isUnordered = true;
    else pagedReadEnds.set(request, this.#ended.promise);
    this.#hasStarted = true;
  }

  release(): void {
    this.#ended.resolve();
  }
}
