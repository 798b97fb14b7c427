/**
 * The durable store of one simulated machine: its configuration, its active faults, its progress file and its rescue
 * files.
 */
import type { Prng } from '../../base/prng.ts';
import type { StoreChoice } from '../../cluster/map-store.ts';
import type { BatchPart, ProgressFile, StoreKind } from '../../durable/store-port.ts';
import type { DiskFacts } from '../../protocol/node-facts.ts';
import { pick } from '../cluster/swarm.ts';
import type { SimDisk } from '../world/sim-disk.ts';
import type { World } from '../world/world.ts';
import { type SimCopy, SimDatabase } from './sim-database.ts';
import { SimRescueFolder } from './sim-rescue-folder.ts';

/**
 * A failure mode of the simulated durable store:
 *
 *   - `down`: every call fails.
 *   - `full`: writes fail because the disk is full.
 *   - `stalled`: calls block until the fault ends or they time out.
 *   - `slow`: every round trip takes longer.
 *   - `unanswered`: the node sees a commit fail, but the commit succeeds up to two seconds later.
 *   - `cut`: a commit fails and the transaction is rolled back.
 *   - `read-only`: a shared store rejects all writes, as a standby database does.
 */
export type StoreFailureMode = 'down' | 'full' | 'stalled' | 'slow' | 'unanswered' | 'cut' | 'read-only';

/** A node's store options. `mode` is the mode that they lead to once the cluster has the current version. */
export interface StoreOptions extends StoreChoice {
  /** True if the node has no `--store`. */
  readonly isDefault?: true;
  /** True if the node has no `--store-mode`. */
  readonly hasDefaultMode?: true;
}

export const DEFAULT_STORE: StoreOptions = { kind: 'local', mode: 'through', isDefault: true, hasDefaultMode: true };

export interface StoreEvents {
  /**
   * Called when a node starts writing a partition to the store. If the batch commits, the returned callback receives
   * the stored partition before and after the write. A comparison that advances its watermark calls it again with
   * `isAdvanced`, and only that callback is used.
   */
  writing(part: BatchPart, isAdvanced: boolean): (before: SimCopy, after: SimCopy) => void;
}

const WRITES_PER_SYNC = 50;

export class MachineStore {
  /** The store options for the node's next start, or null for `--store none`. `adopts` is `--store-adopt`. */
  choice: StoreOptions | null;
  adopts: string | null = null;
  /** True if the state directory records that `local` was opened, as a named or as the default store (S39). */
  recorded: 'named' | 'default' | null = null;
  /** The free space that the node measures, or null if it is unlimited. */
  space: Pick<DiskFacts, 'freeBytes' | 'isInMemory'> | null = null;
  /** Returns the kind of store that the running node works with, which may be its previous one. */
  usedKind: () => StoreKind | undefined = () => undefined;
  local: SimDatabase = new SimDatabase();
  shared: SimDatabase;
  /** The time that the durable store takes to compare one row. */
  comparedRowMs = 0;
  /** The disk whose slow syncs delay the local store. */
  disk: SimDisk | null = null;
  events: StoreEvents | null = null;
  /** The number of times that a node on this machine has read a partition. */
  reads = 0;
  /** The copy of each partition that this machine's node read most recently. */
  readonly lastRead: Map<number, SimCopy> = new Map();
  /** The last time at which the node had to wait for an open transaction or a stalled store. */
  waitedAtMs: number = Number.NEGATIVE_INFINITY;
  readonly rescueFolder: SimRescueFolder;
  readonly world: World;
  readonly random: Prng;
  readonly #failureModes: StoreFailureMode[] = [];
  #lastFailureEndMs: number = Number.NEGATIVE_INFINITY;
  #progress: Uint8Array | null = null;
  /** The last version of the progress file that the operating system flushed to disk. */
  #syncedProgress: Uint8Array | null = null;

  constructor(world: World, host: string, choice: StoreOptions | null, shared: SimDatabase) {
    this.world = world;
    this.random = world.random(`store of ${host}`);
    this.rescueFolder = new SimRescueFolder(world, host);
    this.choice = choice;
    this.shared = shared;
  }

  get database(): SimDatabase {
    return this[this.usedKind() ?? this.choice?.kind ?? 'local'];
  }

  readonly progressFile: ProgressFile = {
    read: () => this.#progress,
    write: (bytes) => {
      this.#progress = bytes.slice();
      if (this.random.below(WRITES_PER_SYNC) === 0) this.#syncedProgress = this.#progress;
    },
  };

  /** Puts the store into a failure mode until the returned function is called. */
  injectFailure(trouble: StoreFailureMode): () => void {
    this.#failureModes.push(trouble);
    return () => {
      this.#failureModes.splice(this.#failureModes.indexOf(trouble), 1);
      this.#lastFailureEndMs = this.world.nowMs;
    };
  }

  is(trouble: StoreFailureMode): boolean {
    return this.#failureModes.includes(trouble);
  }

  get healthyForMs(): number {
    return this.#failureModes.length > 0 ? 0 : this.world.nowMs - this.#lastFailureEndMs;
  }

  /**
   * Simulates a power failure, which leaves the progress file intact, reverts it to an earlier version, or truncates
   * it.
   */
  losePower(): void {
    const last = this.#progress;
    if (last !== null && last.length > 0)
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
    this.recorded = null;
    this.rescueFolder.files.clear();
    this.#progress = null;
    this.#syncedProgress = null;
  }
}
