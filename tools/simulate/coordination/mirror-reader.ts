/**
 * Opens a mirror, which is a client's live copy of a key range. Checks that the copy shows only committed states, never
 * goes back in time, and is up to date after `sync()` (C17).
 */
import type { Mirror } from '../../../src/client/watch/mirror.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { spread } from '../../../src/testing/cluster/swarm.ts';
import type { SideClient } from '../combined/side-client.ts';
import { type Actor, RESTART_MS } from './actor.ts';
import { formatValue, type Ledger } from './ledger.ts';
import { applyEvents, type Event, type Scope } from './watch-model.ts';

export class MirrorReader implements Actor {
  error: KeyvalError | null = null;
  readonly #side: SideClient;
  readonly #ledger: Ledger;
  readonly #scope: Scope;
  #mirror: Mirror | null = null;
  /** The contents of the client's local copy of the keys, rebuilt from the `change` events that the copy emitted. */
  #replayed: Map<string, Event> = new Map();
  /** For each partition, the index of the oldest committed state that the client's local copy may still show. */
  readonly #positions: number[];
  #isClosed = false;

  constructor(side: SideClient, ledger: Ledger, scope: Scope) {
    this.#side = side;
    this.#ledger = ledger;
    this.#scope = scope;
    this.#positions = ledger.indexes();
  }

  get lag(): string | null {
    const scope = this.#scope;
    const isCurrent = scope.partitions.every((one) => scope.matches(this.#replayed, one, one.current));
    return isCurrent && this.#mirror?.stale === false ? null : `the mirror of '${scope.name}' is not up to date`;
  }

  async run(): Promise<void> {
    const side = this.#side;
    while (!this.#isClosed) {
      await side.load.resumed;
      if (this.#mirror === null) await this.#open();
      else if (side.load.running) await this.#sync(this.#mirror);
      await side.sleep(this.#mirror === null ? RESTART_MS : spread(side.random, 100, 8000));
    }
  }

  async #open(): Promise<void> {
    const side = this.#side;
    const before = this.#ledger.indexes();
    const mirror = await side.attempt('mirror', side.client.mirror(this.#scope.name));
    this.error = mirror instanceof KeyvalError ? mirror : null;
    if (mirror instanceof KeyvalError) return;
    if (this.#isClosed) return mirror.close();
    this.#mirror = mirror;
    this.#replayed = contentsOf(mirror);
    this.#check(mirror, 'C17: wrong mirror', before);
    mirror.on('change', (events) => {
      applyEvents(this.#replayed, events);
      this.#check(mirror, 'C17: wrong mirror', this.#positions);
    });
    mirror.on('synced', () => this.#check(mirror, 'C17: wrong mirror', this.#positions));
    mirror.on('error', (error) => {
      this.#mirror = null;
      side.load.recorder.mustBeExpected(`mirror by ${side.name}`, error);
      this.#fail('C13: watch ended', `stopped with ${error.code}: ${error.message}`);
    });
  }

  async #sync(mirror: Mirror): Promise<void> {
    const before = this.#ledger.indexes();
    if ((await this.#side.attempt('sync', mirror.sync())) instanceof KeyvalError) return;
    this.#side.load.counters.count('mirrorSyncs');
    this.#check(mirror, 'C17: sync missed a write', before);
  }

  /**
   * Checks that, for each partition, the client's local copy of the keys equals one of the committed states. `earliest`
   * has the index of the oldest acceptable state in each partition's history.
   */
  #check(mirror: Mirror, rule: string, earliest: readonly number[]): void {
    const scope = this.#scope;
    const contents = contentsOf(mirror);
    for (const partition of scope.partitions) {
      const from = Math.max(earliest[partition.id] as number, this.#positions[partition.id] as number);
      const index = partition.find(from, (version) => scope.matches(contents, partition, version));
      if (index < 0) {
        const since = `partition ${partition.id} has not had since ${formatValue(partition.versions[from])}`;
        return this.#fail(rule, `shows ${formatValue(contents)}, which ${since}`);
      }
      this.#positions[partition.id] = index;
    }
    const differing = scope.keys.find((key) => contents.get(key)?.revision !== this.#replayed.get(key)?.revision);
    if (differing !== undefined) this.#fail('C17: missing change event', `changed '${differing}' without an event`);
  }

  #fail(rule: string, text: string): void {
    this.#side.load.cluster.world.fail(rule, `the mirror of '${this.#scope.name}' ${text}`);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#mirror?.close();
  }
}

function contentsOf(mirror: Mirror): Map<string, Event> {
  return new Map([...mirror.keys()].map((key) => [key, mirror.getEntry(key) as Event]));
}
