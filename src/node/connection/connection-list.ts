/** Selects the connections that `keyval connections` shows, from those of all protocols. */
import type { ConnectionDescription, ConnectionFacts, ListedConnection } from '../../protocol/node-facts.ts';

/** The maximum number of connections in a listing. Half of them are selected by their memory use. */
const LISTED_MAX = 100;
const SECOND_MS = 1000;

interface Counted {
  readonly framesIn: number;
}

/** The connections of one protocol. */
export interface ConnectionSource<C extends Counted = Counted> {
  readonly connections: Iterable<C>;
  /** Describes a connection. One without an `id` gets it from the list. */
  describe(connection: C): ConnectionDescription;
}

export class ConnectionList {
  readonly #nextId: () => number;
  readonly #sources: ConnectionSource[] = [];
  readonly #ids: WeakMap<Counted, number> = new WeakMap();
  /** Each connection's `framesIn` at the latest sample and at the one before it. */
  #latest: Sample = { frames: new WeakMap(), atMs: null };
  #previous: Sample = { frames: new WeakMap(), atMs: null };

  constructor(nextId: () => number) {
    this.#nextId = nextId;
  }

  addSource<C extends Counted>(source: ConnectionSource<C>): void {
    this.#sources.push(source);
  }

  /** Records the counters from which rates are computed. Call it about once per second. */
  sample(nowMs: number): void {
    const sample = this.#previous;
    this.#previous = this.#latest;
    this.#latest = sample;
    sample.atMs = nowMs;
    for (const { connections } of this.#sources)
      for (const connection of connections) sample.frames.set(connection, connection.framesIn);
  }

  /** Returns the busiest connections and those that use the most memory, sorted by memory with the largest first. */
  select(nowMs: number): ListedConnection[] {
    const all = this.#describeAll(nowMs).sort(byMemory);
    if (all.length <= LISTED_MAX) return all;
    const busiest = all.slice(LISTED_MAX / 2).sort((a, b) => b.framesPerSecond - a.framesPerSecond);
    const listed = [...all.slice(0, LISTED_MAX / 2), ...busiest.slice(0, LISTED_MAX / 2).sort(byMemory)];
    return listed.map((facts, at) => (at === 0 ? { ...facts, omitted: all.length - LISTED_MAX } : facts));
  }

  #describeAll(nowMs: number): ConnectionFacts[] {
    const { frames, atMs } = this.#previous;
    const seconds = Math.max(1, (nowMs - (atMs ?? nowMs)) / SECOND_MS);
    return this.#sources.flatMap((source) =>
      Array.from(source.connections, (connection) => {
        const { framesIn } = connection;
        const facts = source.describe(connection);
        const framesPerSecond = Math.ceil((framesIn - (frames.get(connection) ?? 0)) / seconds);
        return Object.assign(facts, { id: facts.id ?? this.#idOf(connection), framesIn, framesPerSecond });
      }),
    );
  }

  #idOf(connection: Counted): number {
    const id = this.#ids.get(connection) ?? this.#nextId();
    this.#ids.set(connection, id);
    return id;
  }
}

interface Sample {
  readonly frames: WeakMap<Counted, number>;
  atMs: number | null;
}

function byMemory(a: ConnectionFacts, b: ConnectionFacts): number {
  return b.memoryBytes - a.memoryBytes || a.id - b.id;
}
