/**
 * Fetches values that are too large for a UDP datagram. Only the key and timestamp of such a write are gossiped, and
 * the receiver requests the value over TCP from the member that announced it (V16).
 */
import type { Write } from './map/entry.ts';
import type { Member } from './members/member.ts';
import type { Parts } from './parts.ts';

const CONCURRENCY_MAX = 3;
/** The maximum number of queued fetches. Further values arrive with the next full state sync instead. */
const WAITING_MAX = 4096;
/** After this long, a fetch frees its concurrency slot and the key may be requested from another member. */
const SLOT_TIMEOUT_MS = 1000;

export class Fetches {
  readonly #parts: Parts;
  readonly #waiting = new Map<string, { readonly write: Write; readonly announcer: Member }>();
  readonly #running = new Set<string>();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  onNotice(write: Write, announcer: Member | undefined): void {
    if (announcer === undefined || !this.#parts.map.lacks(write) || this.#waiting.size >= WAITING_MAX) return;
    this.#waiting.set(write.key, { write, announcer });
    this.#start();
  }

  #start(): void {
    for (const [key, { write, announcer }] of this.#waiting) {
      if (this.#running.size >= CONCURRENCY_MAX || this.#parts.context.isStopped) return;
      if (this.#running.has(key)) continue;
      this.#waiting.delete(key);
      if (this.#parts.map.lacks(write)) void this.#fetch(key, announcer);
    }
  }

  async #fetch(key: string, announcer: Member): Promise<void> {
    const { context, requests } = this.#parts;
    this.#running.add(key);
    const fetched = requests.request(announcer, { kind: 'read', key }).then((reply) => {
      if (reply?.kind === 'found' && reply.entry !== null) this.#parts.applyRemote(reply.entry);
    });
    await context.withTimeout(SLOT_TIMEOUT_MS, fetched);
    this.#running.delete(key);
    this.#start();
  }
}
