/** A simulated machine's way to its store: the options that its node is started with, what is wrong at present, the progress file. */
import type { Prng } from '../../base/prng.ts';
import type { StoreChoice } from '../../cluster/map-store.ts';
import type { BatchPart, ProgressFile } from '../../durable/store-port.ts';
import { pick } from '../cluster/swarm.ts';
import type { World } from '../world/world.ts';
import { type SimCopy, SimDatabase } from './sim-database.ts';
import { SimRescueFolder } from './sim-rescue-folder.ts';

/**
 * down: every call fails. full: batches fail. stalled: calls wait until it is over, or time out. slow: each step takes long.
 * unanswered: a batch fails for its node and is committed all the same, up to seconds later. cut: it fails at its commit, undone.
 * read-only: a shared store rejects claims, batches and heartbeats, as a standby does.
 */
export type Trouble = 'down' | 'full' | 'stalled' | 'slow' | 'unanswered' | 'cut' | 'read-only';

export interface StoreEvents {
  /** A node begins to write a copy; what this gives is told of the copy before and after, if the batch commits. */
  writing(part: BatchPart): (before: SimCopy, after: SimCopy) => void;
}

const WRITES_PER_SYNC = 50;

export class MachineStore {
  /** `--store` with `--store-mode`, and `--store-adopt`, from the next start on. */
  choice: StoreChoice | null;
  adopts: string | null = null;
  local: SimDatabase = new SimDatabase();
  shared: SimDatabase;
  /** How long the store takes to compare one row. */
  comparedRowMs = 0;
  events: StoreEvents | null = null;
  /** What its node has read last. */
  lastRead: SimCopy | null = null;
  /** When its node last had to wait for a transaction. */
  waitedAtMs: number = Number.NEGATIVE_INFINITY;
  readonly rescueFolder: SimRescueFolder;
  readonly world: World;
  readonly random: Prng;
  readonly #troubles: Trouble[] = [];
  #troubledUntilMs: number = Number.NEGATIVE_INFINITY;
  #progress: Uint8Array | null = null;
  /** What the system has written out by itself. */
  #syncedProgress: Uint8Array | null = null;

  constructor(world: World, host: string, choice: StoreChoice | null, shared: SimDatabase) {
    this.world = world;
    this.random = world.random(`store of ${host}`);
    this.rescueFolder = new SimRescueFolder(world, host);
    this.choice = choice;
    this.shared = shared;
  }

  get database(): SimDatabase {
    return this[this.choice?.kind ?? 'local'];
  }

  readonly progressFile: ProgressFile = {
    read: () => this.#progress,
    write: (bytes) => {
      this.#progress = bytes.slice();
      if (this.random.below(WRITES_PER_SYNC) === 0) this.#syncedProgress = this.#progress;
    },
  };

  /** Until it is undone. */
  suffer(trouble: Trouble): () => void {
    this.#troubles.push(trouble);
    return () => {
      this.#troubles.splice(this.#troubles.indexOf(trouble), 1);
      this.#troubledUntilMs = this.world.nowMs;
    };
  }

  is(trouble: Trouble): boolean {
    return this.#troubles.includes(trouble);
  }

  get untroubledMs(): number {
    return this.#troubles.length > 0 ? 0 : this.world.nowMs - this.#troubledUntilMs;
  }

  /** The progress file is whole, an earlier one, or torn. */
  losePower(): void {
    const last = this.#progress;
    if (last !== null)
      this.#progress = pick(this.random, [last, this.#syncedProgress, last.slice(0, this.random.below(last.length))]);
  }

  /** Takes a snapshot of the machine's files. The returned function restores it. */
  backUp(): () => void {
    const restoreLocal = this.local.backUp();
    const progress = this.#progress;
    const { files } = this.rescueFolder;
    const rescueFiles = [...files];
    return () => {
      restoreLocal();
      files.clear();
      for (const [name, bytes] of rescueFiles) files.set(name, bytes);
      this.#progress = progress;
      this.#syncedProgress = progress;
    };
  }

  loseDisk(): void {
    this.local.wipe();
    this.rescueFolder.files.clear();
    this.#progress = null;
    this.#syncedProgress = null;
  }
}
