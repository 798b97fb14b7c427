/**
 * A simulated disk that holds a node's state directory and survives node restarts. A write is a sequence of steps
 * (create, append, truncate or remove a file), and each step becomes durable before the next one starts:
 *
 *     write ─► step ─ latency ─► durable ─► next step … ─► done
 *                 └ a crash here leaves this step complete, partial or not done
 *
 * An interrupted append can end at any byte, and a power failure can also leave a hole in it. If only the process is
 * killed, the interrupted step stays in the page cache: the restarted node can read it, but a later power failure may
 * still undo it unless it was synced.
 *
 * The disk can also be full, slow, hung, wiped or silently corrupted. A node must detect lost or corrupt state, so that
 * it never contradicts a vote or promise that it made earlier.
 */
import { concatBytes } from '../../base/bytes.ts';
import { grantorWaitMs } from '../../base/clock-drift.ts';
import type { Disk, DiskStep } from '../../base/ports.ts';
import type { Prng } from '../../base/prng.ts';
import { KeyvalError } from '../../errors.ts';
import { LEASE_MS_MAX } from '../../protocol/limits.ts';
import { chance, pick } from '../cluster/swarm.ts';
import type { SimProcess } from './sim-process.ts';
import type { World } from './world.ts';

/** The type of silent corruption: a flipped bit, or a sector written to the wrong location. */
export type DiskDamage = 'flip' | 'misdirect';

/** The size of a disk sector, which is written atomically. */
const SECTOR_BYTES = 512;
/**
 * The probability that a disk operation interrupted by a crash has no effect. `COMPLETION_PROBABILITY` is the
 * probability that it completes.
 */
const NO_EFFECT_PROBABILITY = 0.3;
const COMPLETION_PROBABILITY = 0.3;

/** The probability that a power failure undoes an unsynced change to a file. */
const UNSYNCED_LOSS_PROBABILITY = 0.5;

/** The interval at which a delayed sync checks whether its fault has ended. */
const SYNC_POLL_MS = 50;

/** The previous state of a file with unsynced changes, to which a power failure can revert the file. */
interface Unsynced {
  /** The file's previous contents, or null if the file did not exist. */
  readonly before: Uint8Array | null;
  /** True if only the directory entry is unsynced, because the file was created or removed. */
  readonly isEntry: boolean;
}

interface Writing {
  readonly steps: readonly DiskStep[];
  readonly done: (error: Error | null) => void;
  /** The index of the step in progress. */
  next: number;
}

export class SimDisk {
  readonly path: string;
  readonly files: Map<string, Uint8Array> = new Map();
  /** The number of torn appends, rejected writes, wipes and corruptions on this disk. */
  readonly counters = { torn: 0, refused: 0, wiped: 0, damaged: 0 };
  /** True if a file has been corrupted, in which case the node is allowed to fail at startup. */
  isDamaged = false;
  /** The files were restored in a way that a node can detect (io/fs/directory-origin.ts). */
  wasCopied = false;
  /** True if a write has failed since the node last started. */
  hasFailed = false;
  /** The time that a fault adds to every sync, including those of a local store. It is infinite if the disk hangs. */
  syncMs = 0;
  /**
   * Called when a fault destroys the entire disk, so that the machine's files outside the state directory can be
   * deleted too.
   */
  onLost: (() => void) | null = null;
  /** The damage to apply to the disk at the node's next crash, or null for none. */
  #damageOnCrash: DiskDamage | 'everything' | null = null;
  readonly #world: World;
  readonly #random: Prng;
  readonly #stepMs: number;
  /** The number of active faults that make the disk full. */
  #full = 0;
  #slowMs = 0;
  /** The process that is using the disk, or null. Its writes stall while it is paused and stop when it dies. */
  #user: SimProcess | null = null;
  #writing: Writing | null = null;
  /** The files with unsynced changes, by file name. */
  readonly #unsynced = new Map<string, Unsynced>();

  /** @param stepMs The average latency of one disk operation when no fault is active. */
  constructor(world: World, host: string, stepMs: number) {
    this.#world = world;
    this.#random = world.random(`disk of ${host}`);
    this.#stepMs = stepMs;
    this.path = `/${host}`;
  }

  /**
   * Returns the `Disk` interface for a newly started node process. The previous process on this disk must have ended.
   */
  attach(user: SimProcess): Disk {
    this.#user = user;
    this.#writing = null;
    this.hasFailed = false;
    if (this.wasCopied) {
      this.#world.schedule(user, grantorWaitMs(LEASE_MS_MAX), () => {
        this.wasCopied = false;
      });
    }
    return {
      path: this.path,
      wasCopied: this.wasCopied,
      list: () => [...this.files.keys()].sort(),
      read: (name) => this.files.get(name)?.slice() ?? null,
      sync: (names) => this.#sync(names),
      write: (steps, done) => {
        // Ignore writes through the handle of an earlier process.
        if (this.#user === user) this.#write(steps, done);
      },
    };
  }

  // ---- faults

  /** True while the disk is slow or full. */
  get isImpaired(): boolean {
    return this.#slowMs > 0 || this.syncMs > 0 || this.#full > 0;
  }

  /** Adds a random delay of up to `byMs` to each disk operation, until the returned function is called. */
  slowDown(byMs: number): () => void {
    this.#slowMs += byMs;
    return () => {
      this.#slowMs -= byMs;
    };
  }

  /** Simulates a full disk. Creating or appending to a file fails until the returned function is called. */
  fill(): () => void {
    this.#full += 1;
    return () => {
      this.#full -= 1;
    };
  }

  /**
   * Simulates the effects of a node crash on the disk: interrupts the current write and applies any scheduled damage.
   * If `isPowerLost` is true, unsynced changes may also be lost.
   */
  crash(isPowerLost: boolean): void {
    this.#interrupt(isPowerLost);
    this.#user = null;
    if (this.#damageOnCrash !== null) this.#lose(this.#damageOnCrash);
    this.#damageOnCrash = null;
  }

  /**
   * Schedules the disk to be corrupted or wiped at the node's next crash. If no node is running, the damage is applied
   * immediately.
   */
  loseInCrash(what: DiskDamage | 'everything'): void {
    if (this.#user === null) this.#lose(what);
    else this.#damageOnCrash = what;
  }

  /** Takes a snapshot of the files. The returned function restores it; no node may use the disk at that time. */
  backUp(): () => void {
    const files = [...this.files];
    const { isDamaged } = this;
    return () => {
      this.wipe();
      for (const [name, bytes] of files) this.files.set(name, bytes);
      this.isDamaged = isDamaged;
      this.wasCopied = true;
    };
  }

  /** Cancels the damage that was scheduled for the next crash. */
  cancelScheduledDamage(): void {
    this.#damageOnCrash = null;
  }

  #lose(what: DiskDamage | 'everything'): void {
    if (what !== 'everything') return this.#damage(what);
    this.wipe();
    this.onLost?.();
  }

  /** Deletes all files. No node may be using the disk. */
  wipe(): void {
    this.files.clear();
    this.#unsynced.clear();
    this.isDamaged = false;
    this.wasCopied = false;
    this.counters.wiped += 1;
  }

  #damage(kind: DiskDamage): void {
    const files = [...this.files].filter(([, bytes]) => bytes.length > 0);
    if (files.length === 0) return;
    const [name, bytes] = pick(this.#random, files);
    const damaged = bytes.slice();
    if (kind === 'flip' || !this.#misdirect(damaged, pick(this.#random, files)[1])) this.#flip(damaged);
    this.files.set(name, damaged);
    this.counters.damaged += 1;
    this.isDamaged = true;
  }

  #flip(bytes: Uint8Array): void {
    const at = this.#random.below(bytes.length);
    bytes[at] = (bytes[at] as number) ^ (1 << this.#random.below(8));
  }

  /**
   * Overwrites a random sector of `bytes` with a random sector of `source`. Returns false and changes nothing if the
   * corruption would be undetectable.
   */
  #misdirect(bytes: Uint8Array, source: Uint8Array): boolean {
    const to = this.#sectorOf(bytes.length);
    const from = this.#sectorOf(source.length);
    const sector = source.slice(from, from + Math.min(SECTOR_BYTES, bytes.length - to));
    const differs = sector.some((byte, at) => byte !== bytes[to + at]);
    // A node cannot distinguish a sector of zeros from a write that was torn by a power failure.
    if (!differs || sector.every((byte) => byte === 0)) return false;
    bytes.set(sector, to);
    return true;
  }

  #sectorOf(length: number): number {
    return SECTOR_BYTES * this.#random.below(Math.ceil(length / SECTOR_BYTES));
  }

  // ---- writes

  #write(steps: readonly DiskStep[], done: (error: Error | null) => void): void {
    if (this.#writing !== null) throw new Error(`${this.path}: a write was started before the previous write finished`);
    this.#writing = { steps, done, next: 0 };
    this.#scheduleStep();
  }

  get #latencyMs(): number {
    return this.#stepMs * (0.5 + this.#random.float()) + this.#slowMs * this.#random.float();
  }

  #scheduleStep(): void {
    const writing = this.#writing;
    const user = this.#user;
    const step = (): void => {
      if (this.#writing === writing) this.#step(writing as Writing);
    };
    this.#world.schedule(user, this.#latencyMs, () => this.afterSync(user, step));
  }

  /** Calls `run` when `syncMs` have passed, or earlier if the fault ends. */
  afterSync(process: SimProcess | null, run: () => void, waitedMs = 0): void {
    const waitMs = Math.min(this.syncMs - waitedMs, SYNC_POLL_MS);
    if (waitMs <= 0) return run();
    this.#world.schedule(process, waitMs, () => this.afterSync(process, run, waitedMs + waitMs));
  }

  #step(writing: Writing): void {
    const step = writing.steps[writing.next];
    if (step === undefined) return this.#end(writing, null);
    if (this.#full > 0 && (step.kind === 'append' || step.kind === 'create')) return this.#failAsFull(writing, step);
    this.#apply(step);
    writing.next += 1;
    if (writing.next === writing.steps.length) this.#end(writing, null);
    else this.#scheduleStep();
  }

  #failAsFull(writing: Writing, step: DiskStep): void {
    this.counters.refused += 1;
    this.hasFailed = true;
    this.#applyPartially(step, false);
    this.#end(
      writing,
      new KeyvalError('KV_STATE', `the state directory ${this.path} cannot be used: the disk is full`),
    );
  }

  #end({ done }: Writing, error: Error | null): void {
    this.#writing = null;
    done(error);
  }

  /**
   * Interrupts the current write because of a crash. Only the step in progress is affected: earlier steps are durable,
   * and later steps have not started.
   */
  #interrupt(isPowerLost: boolean): void {
    if (isPowerLost) this.#loseUnsynced();
    const step = this.#writing?.steps[this.#writing.next];
    this.#writing = null;
    if (step === undefined || chance(this.#random, NO_EFFECT_PROBABILITY)) return;
    const before = this.files.get(step.name) ?? null;
    if (chance(this.#random, COMPLETION_PROBABILITY / (1 - NO_EFFECT_PROBABILITY))) this.#apply(step);
    else this.#applyPartially(step, isPowerLost);
    const isEntry = step.kind === 'create' || step.kind === 'remove';
    if (!isPowerLost) this.#unsynced.set(step.name, { before, isEntry });
  }

  #loseUnsynced(): void {
    for (const [name, { before }] of this.#unsynced) {
      if (!chance(this.#random, UNSYNCED_LOSS_PROBABILITY)) continue;
      if (before === null) this.files.delete(name);
      else this.files.set(name, before);
    }
    this.#unsynced.clear();
  }

  #sync(names: readonly string[]): void {
    for (const name of names) this.#unsynced.delete(name);
    this.#syncEntries();
  }

  #syncEntries(): void {
    for (const [name, { isEntry }] of this.#unsynced) if (isEntry) this.#unsynced.delete(name);
  }

  /**
   * Applies a random part of an interrupted create or append. Renaming, truncating and removing a file are atomic, so
   * they have no partial effect.
   */
  #applyPartially(step: DiskStep, isPowerLost: boolean): void {
    if (step.kind === 'create') {
      this.files.set(`${step.name}.part`, step.bytes.slice(0, this.#random.below(step.bytes.length + 1)));
    } else if (step.kind === 'append' && step.bytes.length > 0) {
      this.counters.torn += 1;
      const before = this.files.get(step.name)?.length ?? 0;
      if (isPowerLost && chance(this.#random, 0.5)) this.#append(step.name, this.#withoutSector(step.bytes, before));
      else this.#append(step.name, step.bytes.slice(0, this.#random.below(step.bytes.length)));
    }
  }

  /**
   * Returns a copy of the appended `bytes` with one sector zeroed, as if that sector had never reached the disk.
   * @param before The file offset at which the bytes are appended.
   */
  #withoutSector(bytes: Uint8Array, before: number): Uint8Array {
    const left = bytes.slice();
    const lost = before + this.#random.below(bytes.length);
    const start = lost - (lost % SECTOR_BYTES);
    left.fill(0, Math.max(0, start - before), start + SECTOR_BYTES - before);
    return left;
  }

  #apply(step: DiskStep): void {
    const { files } = this;
    this.#unsynced.delete(step.name);
    if (step.kind === 'create' || step.kind === 'remove') this.#syncEntries();
    if (step.kind === 'create') {
      files.delete(`${step.name}.part`);
      files.set(step.name, step.bytes.slice());
    } else if (step.kind === 'append') this.#append(step.name, step.bytes);
    else if (step.kind === 'cut')
      files.set(step.name, (files.get(step.name) ?? new Uint8Array(0)).slice(0, step.length));
    else files.delete(step.name);
  }

  #append(name: string, bytes: Uint8Array): void {
    this.files.set(name, concatBytes(this.files.get(name) ?? new Uint8Array(0), bytes));
  }
}
