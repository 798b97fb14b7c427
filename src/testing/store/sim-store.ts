/**
 * The simulated implementation of the `Store` interface for one node process. Every step takes virtual time, so the
 * node can change state, pause or crash in the middle of a batch. A commit that has been sent completes even if the
 * node dies.
 */

import { pushAll } from '../../base/arrays.ts';
import type { Revision } from '../../base/revision.ts';
import {
  type Batch,
  type BatchPart,
  type BatchResult,
  type Claim,
  type ErasureProgress,
  type HeartbeatRow,
  type ReadResult,
  type Rescue,
  type Roster,
  STOPPING_SUFFIX,
  type Store,
  type StoredCopy,
  StoreError,
  type StoreIdentity,
  type StoreKind,
} from '../../durable/store-port.ts';
import { RowWriter } from '../../durable/stored-rows.ts';
import type { SimProcess } from '../world/sim-process.ts';
import type { MachineStore } from './machine-store.ts';
import type { SimDatabase } from './sim-database.ts';
import { checksumOf, rowsOf, type SimRow } from './sim-rows.ts';

const STEP_MS_MAX = 4;
const SLOW_STEP_MS_MAX = 600;
const LATE_COMMIT_MS_MAX = 2000;
/** The timeout for an idle transaction. `STATEMENT_MS` is the timeout for a single statement (S7). */
const IDLE_MS = 5000;
const STATEMENT_MS = 30_000;
/** The maximum time that the simulated store takes to compare one partition. */
const COMPARISON_MS_MAX = 1200;
const LOCK_POLL_MS = 50;
const ERASURE_STEPS = 20;

export function simStore(kind: StoreKind, machine: MachineStore, process: SimProcess): Store {
  return kind === 'local' ? new SimStore('local', machine, process) : new SimStore('shared', machine, process);
}

class SimStore<Kind extends StoreKind> {
  readonly kind: Kind;
  readonly name: string;
  readonly mayAdopt: boolean;
  readonly #machine: MachineStore;
  readonly #database: SimDatabase;
  readonly #process: SimProcess;
  #user: StoreIdentity | null = null;
  #isBusy = false;

  constructor(kind: Kind, machine: MachineStore, process: SimProcess) {
    this.kind = kind;
    this.name = `simulated:${kind}`;
    this.mayAdopt = machine.adopts !== null;
    this.#machine = machine;
    this.#database = machine[kind];
    this.#process = process;
  }

  async open(user: StoreIdentity): Promise<void> {
    await this.#step();
    this.#database.open(user, this.#machine.adopts);
    this.#user = user;
    const { choice } = this.#machine;
    if (this.kind === 'local' && choice?.kind === 'local')
      this.#machine.recorded = choice.isDefault ? 'default' : 'named';
  }

  claim(claims: readonly Claim[]): Promise<readonly StoredCopy[]> {
    return this.#call(async ({ incarnation }) => {
      const database = this.#database;
      await this.#step(this.kind === 'local' ? [...database.locks.keys()] : claims.map(({ partition }) => partition));
      if (claims.length > 0) this.#checkWritable();
      for (const claim of claims) database.claim(claim, incarnation);
      return [...database.copies.values()].map(({ rows: _, ...copy }) => copy);
    });
  }

  write(batch: Batch): Promise<BatchResult> {
    const database = this.#database;
    const all = batch.parts.map(({ partition }) => partition);
    const watchers = new Map(batch.parts.map((part) => [part, this.#machine.events?.writing(part, false)]));
    return this.#call(async ({ incarnation }) => {
      await this.#step(all);
      this.#checkWritable();
      const parts = batch.parts.filter((part) => database.expects(part, this.kind === 'shared' ? incarnation : null));
      const rows = await this.#receive(batch, parts, (part) => {
        const index = parts.findIndex(({ partition }) => partition === part.partition);
        if (index >= 0) parts[index] = part;
        watchers.set(part, this.#machine.events?.writing(part, true));
      });
      if (rows === null) return { leftOut: all, refused: [], rescued: [] };
      return this.#commit(parts, () => ({
        leftOut: all.filter((id) => parts.every(({ partition }) => partition !== id)),
        rescued: parts.flatMap((part) => database.rescue(part.partition, part.isWhole ? part.rescueAbove : null)),
        refused: parts.flatMap((part) => {
          const before = database.copyOf(part.partition);
          const refused = database.commit(part, rows);
          watchers.get(part)?.(before, database.copyOf(part.partition));
          return refused;
        }),
      }));
    });
  }

  /**
   * Reads all rows of a batch while holding the locks on its partitions. Returns null if the node abandoned the batch.
   */
  async #receive(
    batch: Batch,
    parts: readonly BatchPart[],
    onCompared: (part: BatchPart) => void,
  ): Promise<SimRow[] | null> {
    const { world } = this.#machine;
    const rows: SimRow[] = [];
    let activeMs = world.nowMs;
    const lock = this.#lock(parts, () =>
      this.kind === 'local' ? this.#process.state !== 'dead' : world.nowMs - activeMs < IDLE_MS,
    );
    try {
      for (let page = batch.next(); page !== null; page = batch.next()) {
        pushAll(rows, rowsOf(page.rows));
        if (page.compared) onCompared(page.compared);
        await this.#step();
        for (const { isWhole, to } of page.isLast && this.#machine.comparedRowMs > 0 ? parts : []) {
          if (!lock.holds()) break;
          activeMs = world.nowMs;
          if (isWhole) await this.#sleep(Math.min(to.keys * this.#machine.comparedRowMs, COMPARISON_MS_MAX));
        }
        if (!lock.holds()) throw new StoreError('transient', 'the transaction was aborted');
        if (this.#machine.is('full')) throw new StoreError('transient', 'the disk is full');
        if (page.isLast) return rows;
        activeMs = world.nowMs;
      }
      return null;
    } finally {
      lock.release();
    }
  }

  async #commit(parts: readonly BatchPart[], apply: () => BatchResult): Promise<BatchResult> {
    const machine = this.#machine;
    if (machine.is('cut')) throw new StoreError('transient', 'COMMIT got no response');
    const isUnanswered = machine.is('unanswered');
    const afterMs = machine.random.float() * (isUnanswered ? LATE_COMMIT_MS_MAX : STEP_MS_MAX);
    const lock = this.#lock(parts, () => true);
    let result: BatchResult | null = null;
    machine.world.schedule(null, afterMs, () => {
      if (lock.holds()) result = apply();
      lock.release();
    });
    if (!isUnanswered) await this.#sleep(afterMs);
    if (result === null) throw new StoreError('transient', 'COMMIT got no response');
    return result;
  }

  #lock(parts: readonly BatchPart[], isOpen: () => boolean): { holds(): boolean; release(): void } {
    const { locks } = this.#database;
    const held = (): BatchPart[] => parts.filter(({ partition }) => locks.get(partition) === isOpen);
    for (const { partition } of parts) locks.set(partition, isOpen);
    return {
      holds: () => isOpen() && held().length === parts.length,
      release: () => {
        for (const { partition } of held()) locks.delete(partition);
      },
    };
  }

  read(partition: number, take: (rows: Uint8Array) => void): Promise<ReadResult> {
    return this.#call(async () => {
      await this.#step();
      this.#machine.reads += 1;
      const copy = this.#database.copyOf(partition);
      const intact = new Map([...copy.rows].filter(([, row]) => !row.isRefused && row.checksum === checksumOf(row)));
      const page = new RowWriter();
      page.partition = partition;
      for (const { bytes, keyLength, epoch, operation, deadlineMs } of intact.values()) {
        if (page.entry(bytes, 0, keyLength, bytes, keyLength, bytes.length, epoch, operation, deadlineMs)) continue;
        take(page.take());
        await this.#step();
      }
      take(page.take());
      this.#machine.lastRead.set(partition, { ...copy, rows: intact });
      const { mark } = copy;
      const missing = mark === null ? 0 : mark.keys - mark.refused - intact.size;
      return { mark, damage: missing === 0 ? null : `${missing} rows are missing or fail their checksums` };
    });
  }

  drop(partition: number, rescueAbove: Revision | null): Promise<readonly Rescue[]> {
    return this.#call(async () => {
      await this.#step([partition]);
      const rescued = this.#database.rescue(partition, rescueAbove);
      this.#database.copies.delete(partition);
      return rescued;
    });
  }

  readRosters(): Promise<readonly Roster[]> {
    return this.#call(async () => {
      await this.#step();
      return this.#database.rosters;
    });
  }

  writeRosters(rosters: readonly Roster[]): Promise<void> {
    return this.#call(async () => {
      await this.#step();
      if (this.#machine.is('full')) throw new StoreError('transient', 'the disk is full');
      this.#database.rosters = rosters;
    });
  }

  startErasure(id: string): Promise<boolean> {
    return this.#call(async () => {
      await this.#step();
      const database = this.#database;
      if (database.erasure.id !== id) {
        const keys = [...database.copies.values()].flatMap(({ rows }) => [...rows.keys()]);
        database.erasure = { id, keys, stepsLeft: ERASURE_STEPS };
      }
      return database.erasure.stepsLeft > 0;
    });
  }

  async continueErasure(): Promise<ErasureProgress> {
    await this.#step();
    this.#database.erasure.stepsLeft -= 1;
    return this.#database.erasure.stepsLeft > 0 ? 'more' : 'done';
  }

  async setAside(): Promise<string> {
    await this.close();
    this.#database.wipe();
    return `${this.name}.damaged`;
  }

  async discard(): Promise<void> {
    await this.close();
    this.#database.discard();
  }

  async beat(serves: boolean, isStopping = false): Promise<readonly HeartbeatRow[]> {
    const { incarnation, address: own } = this.#user as StoreIdentity;
    const address = isStopping ? own + STOPPING_SUFFIX : own;
    const { nodes } = this.#database;
    await this.#step();
    if (serves) this.#checkWritable();
    if (serves) nodes.set(incarnation, { incarnation, address, beats: (nodes.get(incarnation)?.beats ?? 0) + 1 });
    return [...nodes.values()];
  }

  close(): Promise<void> {
    this.#user = null;
    return this.#sleep(STEP_MS_MAX);
  }

  /**
   * Runs one store operation and adds latency for its reply. Fails the simulation if the node makes concurrent calls or
   * uses a closed store.
   */
  async #call<T>(body: (user: StoreIdentity) => Promise<T>): Promise<T> {
    const { world, random, disk } = this.#machine;
    const user = this.#user;
    if (this.#isBusy || user === null)
      world.fail(
        'store port',
        `${this.#process.name} called the store after closing it or while another call was in progress`,
      );
    if (user === null) throw new StoreError('transient', 'the store is closed');
    this.#isBusy = true;
    try {
      if (this.kind === 'local' && disk !== null && disk.syncMs > 0) {
        await new Promise<void>((resolve) => disk.afterSync(this.#process, resolve));
        this.#machine.waitedAtMs = world.nowMs;
      }
      this.#database.checkOwner(user);
      return await body(user);
    } finally {
      await this.#sleep(random.float() * STEP_MS_MAX);
      this.#isBusy = false;
    }
  }

  /**
   * Simulates one round trip to the database, and waits for open transactions on `partitions` to finish.
   * @throws StoreError if the database is unreachable or corrupt, or the statement times out.
   */
  async #step(partitions: readonly number[] = []): Promise<void> {
    const machine = this.#machine;
    const untilMs = machine.world.nowMs + STATEMENT_MS;
    await this.#sleep(machine.random.float() * (machine.is('slow') ? SLOW_STEP_MS_MAX : STEP_MS_MAX));
    while (machine.is('stalled') || partitions.some((partition) => this.#database.locks.get(partition)?.())) {
      if (machine.world.nowMs > untilMs) throw new StoreError('transient', 'the statement timed out');
      machine.waitedAtMs = machine.world.nowMs;
      await this.#sleep(LOCK_POLL_MS);
    }
    if (machine.is('down')) throw new StoreError('transient', 'the store is unreachable');
    if (this.#database.isUnreadable) throw new StoreError('damaged', 'the file is not a database');
  }

  #checkWritable(): void {
    if (this.kind === 'shared' && this.#machine.is('read-only'))
      throw new StoreError('read-only', 'the store is read-only');
  }

  #sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.#machine.world.schedule(this.#process, ms, resolve));
  }
}
