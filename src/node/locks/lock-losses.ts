/** L14: locks that were lost because their sessions were not heard of: one line of the log a turn, however many there are. */
import type { NodeContext } from '../context.ts';

/** Sessions named in a line. */
const NAMED_MAX = 4;
/** Characters of a key. */
const KEY_SHOWN_MAX = 100;
const utf8 = new TextDecoder();

export class LockLosses {
  /** Since the node started. */
  total = 0;
  #sessions = 0;
  #locks = 0;
  #named: string[] = [];
  readonly #context: NodeContext;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /** A session whose lease has run out held so many locks, that of `key` among them. */
  add(partition: number, session: string, locks: number, key: Uint8Array): void {
    this.#context.ports.turn.wake();
    this.#sessions += 1;
    this.#locks += locks;
    this.total += locks;
    if (this.#named.length >= NAMED_MAX) return;
    const more = locks === 1 ? '' : ` and ${locks - 1} more`;
    this.#named.push(`${session}: '${utf8.decode(key).slice(0, KEY_SHOWN_MAX)}'${more} in partition ${partition}`);
  }

  endOfTurn(): void {
    if (this.#sessions === 0) return;
    this.#context.log.write('warn', 'locks lost', {
      cause: 'lease ran out',
      sessions: this.#sessions,
      locks: this.#locks,
      of: this.#named,
    });
    this.#sessions = 0;
    this.#locks = 0;
    this.#named = [];
  }
}
