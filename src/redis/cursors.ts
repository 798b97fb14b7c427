/** Holds the positions that SCAN cursors name. A cursor is a random number whose low byte is the slot of its node. */
import type { Clock, Random } from '../base/ports.ts';
import type { OtherNodes } from './other-nodes.ts';
import { UserCache } from './user-cache.ts';

const SLOTS = 256;
export const CURSOR_LIFETIME_MS = 3_600_000;
const UNUSED_BYTES_MAX: number = 8 * 1024 * 1024;
const USED_BYTES_MAX: number = 1024 * 1024;

export interface Position {
  /** The last key that the scan has visited. */
  readonly after: string;
  /** The greatest key at the start of the scan. Without this end, a scan could follow a writer forever. */
  readonly last: string;
  /** The length of the prefix among whose keys `last` was the greatest. */
  readonly prefixLength: number;
}

interface Issued {
  /** Unlike a client's argument, this string does not retain the packet in which it arrived. */
  readonly cursor: string;
  readonly position: Position;
  readonly expiresAtMs: number;
}

export class Cursors {
  readonly #ports: { readonly clock: Pick<Clock, 'monotonicMs'>; readonly random: Pick<Random, 'u32'> };
  readonly #others: Pick<OtherNodes, 'ownSlot' | 'queryOne'>;
  readonly #unused: UserCache<Issued> = new UserCache(UNUSED_BYTES_MAX);
  /** Used cursors remain for retries. They are separate, so that a long scan does not evict the cursor of a slow one. */
  readonly #used: UserCache<Issued> = new UserCache(USED_BYTES_MAX);

  constructor(
    ports: { readonly clock: Pick<Clock, 'monotonicMs'>; readonly random: Pick<Random, 'u32'> },
    others: Pick<OtherNodes, 'ownSlot' | 'queryOne'>,
  ) {
    this.#ports = ports;
    this.#others = others;
  }

  /** Returns a new cursor, which is above 0 and below 2^53. */
  issue(user: string, position: Position): string {
    const { clock, random } = this.#ports;
    const cursor = `${(1 + (random.u32() >>> 20) * 2 ** 32 + random.u32()) * SLOTS + this.#others.ownSlot}`;
    const issued = { cursor, position, expiresAtMs: clock.monotonicMs() + CURSOR_LIFETIME_MS };
    this.#unused.set(user, cursor, issued, sizeOf(position));
    return cursor;
  }

  /** Returns the position of a cursor that this node has issued, or null if it is unknown or has expired. */
  use(user: string, cursor: string): Position | null {
    const issued = this.#unused.get(user, cursor) ?? this.#used.get(user, cursor);
    this.#unused.delete(user, cursor);
    if (issued === undefined || issued.expiresAtMs <= this.#ports.clock.monotonicMs()) return null;
    this.#used.set(user, issued.cursor, issued, sizeOf(issued.position));
    return issued.position;
  }

  /** Returns the position of a cursor that any node has issued, or null. */
  async find(user: string, cursor: string): Promise<Position | null> {
    const found =
      this.use(user, cursor) ??
      (await this.#others.queryOne(Number(cursor) % SLOTS, { action: 'get-cursor', user, id: cursor }));
    return isPosition(found) ? found : null;
  }
}

function sizeOf({ after, last }: Position): number {
  return after.length + last.length;
}

function isPosition(found: unknown): found is Position {
  const { after, last, prefixLength } = (found ?? {}) as Partial<Position>;
  return typeof after === 'string' && typeof last === 'string' && typeof prefixLength === 'number';
}
