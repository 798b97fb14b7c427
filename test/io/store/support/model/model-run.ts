/**
 * Applies one seed's writes, merges, erasures, faults, restarts and settings to a real SQLite store, and compares it with a Map
 * (S1, S34, S38, S41). `npx node test/io/store/support/model/model-run.ts FIRST COUNT` runs any seeds.
 */
import assert from 'node:assert/strict';
import { existsSync, mkdtempDisposableSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { isDeepStrictEqual } from 'node:util';
import { MERGE_BY_SIZE } from '../../../../../src/base/merge-delay.ts';
import { Prng } from '../../../../../src/base/prng.ts';
import { RowReader } from '../../../../../src/durable/stored-rows.ts';
import { defaultLimits } from '../../../../../src/io/store/messages.ts';
import { FILE_SUFFIXES } from '../../../../../src/io/store/sqlite-file.ts';
import { KEY_START_BYTES, LOG_FORMAT, STORE_FORMAT } from '../../../../../src/io/store/tables.ts';
import { USER } from '../stores.ts';
import { SteppedStore } from './stepped-store.ts';
import { type Copy, Workload } from './workload.ts';

const STEPS = 150;
const SETTINGS = [0, 1000, 30_000, 300_000, MERGE_BY_SIZE, MERGE_BY_SIZE, MERGE_BY_SIZE];
const FAULT_PLACES = [
  /./,
  /^write/,
  /^mergeLog (APPLY|DELETE|INSERT|COMMIT)/,
  /^mergeLog COMMIT/,
  /Journal/,
  /^endJournal/,
  /COMMIT/,
  /DROP|CREATE|ALTER/,
];
const MERGE_CALLS_MAX = 5000;

type Model = ReadonlyMap<number, Copy>;

/**
 * Runs a seed, and adds the statements and faults that it has reached to `events`.
 * @throws Error if the store disagrees with the model.
 */
export async function runModel(seed: number, events: Map<string, number>): Promise<void> {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'keyval-model-'));
  const count = (event: string): void => void events.set(event, (events.get(event) ?? 0) + 1);
  await new ModelRun(new Prng(seed), join(folder.path, 'keys.db'), count).run();
}

class ModelRun {
  readonly #random: Prng;
  readonly #load: Workload;
  readonly #count: (event: string) => void;
  #store: SteppedStore;
  #model: Model = new Map();
  #deferMs: number;
  #mayJournal: boolean;

  constructor(random: Prng, path: string, count: (event: string) => void) {
    this.#random = random;
    this.#load = new Workload(random);
    this.#count = count;
    this.#deferMs = this.#load.pick(SETTINGS);
    this.#mayJournal = this.#load.chance(0.5);
    this.#store = this.#createStore(path);
  }

  #createStore(path: string): SteppedStore {
    const jitter = this.#random.float();
    return new SteppedStore(path, this.#load.limits, () => jitter, this.#count);
  }

  async run(): Promise<void> {
    const load = this.#load;
    const weights: [name: string, weight: number, act: () => unknown][] = [
      ['write', 100, () => this.#write()],
      ['wait', 50, () => this.#store.wait(load.pick([1, 200, 2000, 2000, 30_000]), load.pick([0, 1, 2, 3, 20]))],
      ['check', 6, () => this.#checkRows()],
      ['fault', load.pick([2, 12, 30]), () => this.#planFault()],
      ['setting', load.pick([0, 4, 12]), () => this.#changeSetting()],
      ['kill', load.pick([0, 2]), () => this.#store.kill()],
      ['torn record', load.pick([0, 3]), () => this.#tearRecord()],
      ['close', load.pick([0, 2]), () => this.#close()],
      ['drop', load.pick([0, 2]), () => this.#drop()],
      ['trickle', load.pick([0, 0, 1]), () => this.#trickle()],
      ['burst', 2, () => this.#burst()],
      ['idle', 1, () => this.#idle()],
    ];
    const actions = weights.flatMap(([name, weight, act]) => Array.from({ length: weight }, () => ({ name, act })));
    const steps: string[] = [];
    try {
      await this.#open();
      while (steps.length < STEPS) {
        const { name, act } = load.pick(actions);
        steps.push(name);
        await act();
        if (this.#store.isKilled) await this.#recover(this.#model);
      }
      await this.#idle();
      await this.#checkRows();
      this.#deferMs = this.#deferMs === MERGE_BY_SIZE ? 30_000 : MERGE_BY_SIZE;
      this.#store.port.setMergeDelay(this.#deferMs);
      await this.#finishMerges();
      await this.#close();
      await this.#checkRows();
      await this.#erase();
      await this.#checkRows();
    } catch (cause) {
      throw new Error(`seed ${this.#random.seed}, step ${steps.length} (${steps.at(-1)}): ${cause}`, { cause });
    } finally {
      await this.#store[Symbol.asyncDispose]();
    }
  }

  async #open(): Promise<void> {
    await this.#store.complete(this.#store.port.open({ ...USER, partitions: (this.#load.partitions.at(-1) ?? 0) + 1 }));
    this.#store.port.setMergeDelay(this.#deferMs);
  }

  async #restart(): Promise<void> {
    const { path, isKilled } = this.#store;
    await this.#store[Symbol.asyncDispose]();
    for (const suffix of isKilled ? FILE_SUFFIXES : []) {
      rmSync(path + suffix, { force: true });
      if (existsSync(`${path}.killed${suffix}`)) renameSync(`${path}.killed${suffix}`, path + suffix);
    }
    this.#store = this.#createStore(path);
    await this.#open();
  }

  /** Reads the watermarks after a fault, as a node does. A call that failed has applied all of `attempted` or nothing. */
  async #recover(attempted: Model): Promise<void> {
    if (this.#store.isKilled) await this.#restart();
    const copies = await this.#store.complete(this.#store.port.claim([], this.#load.chance(0.5)));
    if (copies === null) return this.#recover(attempted);
    assert(!copies.some(({ isDamaged, isTruncated }) => isDamaged || isTruncated), 'the store reports damage');
    const marks = new Map(copies.map(({ partition, mark }) => [partition, mark]));
    const marksOf = (model: Model) => new Map([...model].map(([partition, { mark }]) => [partition, mark]));
    if (isDeepStrictEqual(marks, marksOf(attempted))) this.#model = attempted;
    assert.deepEqual(marks, marksOf(this.#model));
    // A read builds the log's index, and the store must also work without one.
    if (this.#load.chance(0.6)) await this.#checkRows();
  }

  #planFault(where?: RegExp): void {
    const load = this.#load;
    const skipped = this.#random.below(load.pick([2, 8, 60]));
    this.#store.fault = {
      kind: load.pick(['kill', 'failure'] as const),
      where: where ?? load.pick(FAULT_PLACES),
      skipped,
    };
  }

  #changeSetting(): void {
    this.#deferMs = this.#load.pick(SETTINGS);
    if (this.#load.chance(0.2)) this.#mayJournal = !this.#mayJournal;
    this.#store.port.setMergeDelay(this.#deferMs);
  }

  /** Writes a batch. With `count`, it changes that many keys of every partition, and is not aborted. */
  async #write(count?: number): Promise<void> {
    const load = this.#load;
    const chosen = load.pick(load.partitions);
    const partitions = load.partitions.filter((one) => count !== undefined || one === chosen || load.chance(0.4));
    const changes = partitions.map((partition) => load.change(partition, this.#model.get(partition), count));
    const pages = load.pagesOf(changes);
    const isAborted = count === undefined && load.chance(0.06);
    if (isAborted) pages.pop();
    const attempted = new Map(this.#model);
    if (!isAborted) for (const { part, after } of changes) attempted.set(part.partition, after);
    const batch = { parts: changes.map(({ part }) => part), next: () => pages.shift() ?? null };
    const written = this.#store.port.write({ ...batch, deferMs: this.#deferMs, mayJournal: this.#mayJournal });
    const result = await this.#store.complete(written);
    if (result === null || this.#store.isKilled) return this.#recover(attempted);
    assert.deepEqual(result.leftOut, isAborted ? partitions : []);
    this.#model = attempted;
  }

  /** Writes batches with no time or only one background call between them. */
  async #burst(): Promise<void> {
    const [count, calls] = this.#load.pick([
      [200, 0],
      [2, 1],
      [30, 1],
    ] as const);
    for (let batches = 0; batches < 12; batches += 1) {
      await this.#write(count);
      await this.#store.wait(2000 * calls, calls);
    }
  }

  /** Logs more small chunks than a log may have before they are packed. */
  async #trickle(): Promise<void> {
    for (let batches = 0; batches < 140; batches += 1) {
      await this.#write(1);
      await this.#store.wait(this.#deferMs === MERGE_BY_SIZE ? 30_000 : 100, 3);
    }
  }

  /** Kills the store while it appends a record, of which only the start reaches the journal. */
  async #tearRecord(): Promise<void> {
    const [store, model] = [this.#store, this.#model];
    const { path, calls } = store;
    if (!existsSync(`${path}.journal`)) return;
    const torn = readFileSync(`${path}.journal`);
    await this.#write(20);
    if (store.calls !== calls) return;
    store.kill();
    const complete = readFileSync(`${path}.journal`);
    let start = 0;
    while (complete[start] === torn[start]) start += 1;
    complete.copy(torn, start, start, start + this.#random.below(300));
    writeFileSync(`${path}.killed.journal`, torn);
    if (!torn.equals(complete)) this.#model = model;
    this.#count('torn record');
  }

  async #drop(): Promise<void> {
    const partition = this.#load.pick(this.#load.partitions);
    const attempted = new Map([...this.#model].filter(([one]) => one !== partition));
    if ((await this.#store.complete(this.#store.port.drop(partition, null))) !== null) this.#model = attempted;
    await this.#recover(attempted);
  }

  /** Erases the store between further writes and faults, and checks that no earlier value is left in its files. */
  async #erase(): Promise<void> {
    const id = 'the erasure';
    for (let batches = 0; batches < 5; batches += 1) await this.#write();
    const rows = [...this.#model.values()].flatMap((copy) => [...copy.rows.values()]);
    const obsolete = valuesIn(this.#files()).difference(valuesIn(rows));
    for (let steps = 0, progress: string | null = null; progress !== 'done'; steps += 1) {
      if (steps < 20 && this.#load.chance(0.5)) await this.#write();
      if (steps === 20) {
        this.#store.fault = null;
        // Steps of one page would make the rest slow.
        Object.assign(this.#load.limits, { sliceMs: defaultLimits.sliceMs });
      } else if (steps < 20 && this.#load.chance(0.2)) this.#planFault(/^erase/);
      const store = this.#store;
      const isPending = await store.complete(store.port.startErasure(id));
      progress = isPending === false ? 'done' : isPending && (await store.complete(store.port.continueErasure(id)));
      assert.notEqual(progress, 'blocked');
      if (progress === null || store.isKilled) await this.#recover(this.#model);
    }
    assert.deepEqual([...valuesIn(this.#files()).intersection(obsolete)], [], 'the files retain erased values');
    assert.equal(this.#select(`integrity_check = 'ok' FROM pragma_integrity_check`), 1);
    if (obsolete.size > 0) this.#count('erased values');
  }

  #files(): Buffer[] {
    const paths = FILE_SUFFIXES.map((suffix) => this.#store.path + suffix);
    return paths.filter((path) => existsSync(path) && !path.endsWith('-shm')).map((path) => readFileSync(path));
  }

  async #close(): Promise<void> {
    const isUndisturbed = this.#store.fault === null;
    await this.#store.complete(this.#store.port.close());
    if (isUndisturbed && this.#deferMs !== MERGE_BY_SIZE) {
      assert.equal(this.#select('format FROM keyval_store'), STORE_FORMAT, 'a closed store has a log or a journal');
      this.#checkMerged();
    }
    await this.#restart();
  }

  /** Ends the faults and the load with one successful write. */
  async #idle(): Promise<void> {
    this.#store.fault = null;
    for (const before = this.#model; this.#model === before;) await this.#write(1);
    await this.#finishMerges();
  }

  /** Checks that the merges end without further writes, and that a timed setting leaves nothing to merge. */
  async #finishMerges(): Promise<void> {
    for (const ms of [30_000, 5000, this.#deferMs === MERGE_BY_SIZE ? 0 : this.#deferMs])
      assert(await this.#store.wait(ms, MERGE_CALLS_MAX), 'the merges do not end');
    if (this.#deferMs !== MERGE_BY_SIZE) this.#checkMerged();
  }

  #checkMerged(): void {
    assert.equal(this.#largestLogBytes(), 0, 'the log was not merged in time');
    const keys = [...this.#model.values()].reduce((sum, { rows }) => sum + rows.size, 0);
    assert.equal(this.#select('count(*) FROM keyval_keys'), keys);
  }

  #largestLogBytes(): number {
    if (this.#select('format FROM keyval_store') !== LOG_FORMAT) return 0;
    return this.#select('sum(length(rows)) FROM keyval_log GROUP BY partition ORDER BY 1 DESC');
  }

  #select(text: string): number {
    using database = new DatabaseSync(this.#store.path, { readOnly: true });
    return Number(Object.values(database.prepare(`SELECT ${text}`).get() ?? [0])[0]);
  }

  async #checkRows(): Promise<void> {
    assert(this.#largestLogBytes() <= 2 * this.#load.limits.logBytes, 'a log has more than 32 ranges');
    for (const partition of this.#load.partitions) {
      const pages: Uint8Array[] = [];
      const result = await this.#store.complete(this.#store.port.read(partition, (rows) => pages.push(rows)));
      if (result === null) return this.#recover(this.#model);
      const copy = this.#model.get(partition);
      assert.deepEqual(result, { mark: copy?.mark ?? null, damage: null });
      compareRows(Buffer.concat(pages), new Map(copy?.rows));
    }
  }
}

/** Returns the random numbers that `Workload` repeats in its values. */
function valuesIn(chunks: readonly Uint8Array[]): Set<string> {
  return new Set(
    Buffer.concat(chunks)
      .toString('latin1')
      .match(/(?<=\xa9)\d{8,}(?=\0\xc3)/g),
  );
}

/** Checks that `rows` are exactly the expected ones, in key order. It empties `expected`. */
function compareRows(rows: Buffer, expected: Map<string, Uint8Array>): void {
  let previous = '';
  for (const row = new RowReader(rows); row.next();) {
    const key = rows.toString('latin1', row.keyStart, row.keyEnd);
    const own = expected.get(key);
    if (own === undefined || !rows.subarray(row.start, row.end).equals(own))
      assert.fail(`partition ${row.partition} has ${own ? 'a wrong' : 'an extra'} row for ${JSON.stringify(key)}`);
    assert(key >= previous, 'the rows are not in key order');
    previous = key.slice(0, KEY_START_BYTES);
    expected.delete(key);
  }
  assert.equal(expected.size, 0, 'rows are missing');
}

if (import.meta.main) {
  const [first = 1, count = 1] = process.argv.slice(2).map(Number);
  for (let seed = first; seed < first + count; seed += 1) {
    const events = new Map<string, number>();
    try {
      await runModel(seed, events);
      console.log(`seed ${seed} passes with ${events.values().reduce((sum, one) => sum + one)} events`);
    } catch (error) {
      console.log(count === 1 ? error : `${error}`);
      process.exitCode = 1;
    }
  }
}
