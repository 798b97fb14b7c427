/**
 * Passwords that came in the clear wait here to be hashed: one at a time, since the threads that do it also write the node's
 * files. Sources take turns, so that a login waits for one password of each other source at most.
 */
import { KeyvalError } from '../../errors.ts';

export const WAITING_MAX = 64;
export const WAITING_PER_SOURCE_MAX = 16;

interface Line {
  length: number;
  last: Promise<unknown>;
}

export class HashQueue {
  readonly #all: Line = emptyLine();
  readonly #bySource: Map<string, Line> = new Map();

  /** `isFamiliar`: it is taken even when strangers have filled the queue. @throws KeyvalError KV_OVERLOADED */
  async run<T>(source: string, isFamiliar: boolean, hash: () => Promise<T>): Promise<T> {
    const own = this.#bySource.get(source) ?? emptyLine();
    if (!isFamiliar && (own.length >= WAITING_PER_SOURCE_MAX || this.#all.length >= WAITING_MAX)) {
      throw new KeyvalError('KV_OVERLOADED', 'too many passwords wait to be checked; try again in a few seconds');
    }
    this.#bySource.set(source, own);
    own.length += 1;
    this.#all.length += 1;
    try {
      return await behind(own, () => behind(this.#all, hash));
    } finally {
      own.length -= 1;
      this.#all.length -= 1;
      if (own.length === 0) this.#bySource.delete(source);
    }
  }
}

function emptyLine(): Line {
  return { length: 0, last: Promise.resolve() };
}

function behind<T>(line: Line, work: () => Promise<T>): Promise<T> {
  const done = line.last.then(work, work);
  line.last = done;
  return done;
}
