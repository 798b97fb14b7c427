/**
 * Queues plaintext passwords for hashing. Only one is hashed at a time, because the same thread pool writes the node's
 * files. Source addresses are served round-robin, so the next login from a source waits for at most one hash from each
 * other source.
 */
import { KeyvalError } from '../../errors.ts';

export const WAITING_MAX = 64;
export const WAITING_PER_SOURCE_MAX = 16;

interface Queue {
  length: number;
  last: Promise<unknown>;
}

export class HashQueue {
  readonly #all: Queue = emptyQueue();
  readonly #bySource: Map<string, Queue> = new Map();

  /**
   * Runs `hash` when it reaches the front of the queue. With `isFamiliar`, meaning that the user has logged in from
   * this source before, it is queued even if the queue is full.
   * @throws KeyvalError KV_OVERLOADED if the queue is full.
   */
  async run<T>(source: string, isFamiliar: boolean, hash: () => Promise<T>): Promise<T> {
    const own = this.#bySource.get(source) ?? emptyQueue();
    if (!isFamiliar && (own.length >= WAITING_PER_SOURCE_MAX || this.#all.length >= WAITING_MAX)) {
      throw new KeyvalError(
        'KV_OVERLOADED',
        'too many logins are waiting for a password check; try again in a few seconds',
      );
    }
    this.#bySource.set(source, own);
    own.length += 1;
    this.#all.length += 1;
    try {
      return await enqueue(own, () => enqueue(this.#all, hash));
    } finally {
      own.length -= 1;
      this.#all.length -= 1;
      if (own.length === 0) this.#bySource.delete(source);
    }
  }
}

function emptyQueue(): Queue {
  return { length: 0, last: Promise.resolve() };
}

function enqueue<T>(queue: Queue, work: () => Promise<T>): Promise<T> {
  const done = queue.last.then(work, work);
  queue.last = done;
  return done;
}
