/**
 * Logs locks that were lost because their session's lease expired (L14). All losses of one event-loop turn are combined
 * into a single log line.
 */
import type { NodeContext } from '../context.ts';

/** The maximum number of sessions that one log line lists. */
const NAMED_MAX = 4;
/** The maximum number of characters of a key in the log line. */
const KEY_SHOWN_MAX = 100;
const utf8 = new TextDecoder();

export class LockLosses {
  /** The number of locks lost to lease expiry since the node started. */
  total = 0;
  #sessions = 0;
  #locks = 0;
  #named: string[] = [];
  readonly #context: NodeContext;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /**
   * Records that an expired session lost `locks` locks. `key` is the key of one of them, which the log line shows as an
   * example.
   */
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
