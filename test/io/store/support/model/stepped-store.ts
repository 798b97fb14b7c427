/**
 * Runs a real SQLite store, with its journal and its change log, in the test's thread. The test decides when time passes
 * and when the worker's next call runs, and can fail or kill the store before or after any call of the database.
 */
import assert from 'node:assert/strict';
import { copyFileSync, existsSync } from 'node:fs';
import { mock } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { type Page, StoreError } from '../../../../../src/durable/store-port.ts';
import { type Pages, perform } from '../../../../../src/io/store/calls.ts';
import { ChangeLog } from '../../../../../src/io/store/change-log.ts';
import type { Row, Value } from '../../../../../src/io/store/database.ts';
import { JournalFile } from '../../../../../src/io/store/journal-file.ts';
import { JournaledStore } from '../../../../../src/io/store/journaled-store.ts';
import type { Call, StoreLimits, StoreSettings } from '../../../../../src/io/store/messages.ts';
import { SqlStore } from '../../../../../src/io/store/sql-store.ts';
import { Sqlite } from '../../../../../src/io/store/sqlite.ts';
import { SqliteFile } from '../../../../../src/io/store/sqlite-file.ts';
import { type FlowHandler, StoreProxy } from '../../../../../src/io/store/store-proxy.ts';
import type { Changes } from '../../../../../src/io/store/tables.ts';

const INJECTED = new StoreError('transient', 'an injected fault');
const POINT_MS = 0.25;

/** Calls `onPoint` before and after each statement. */
class ObservedSqlite extends Sqlite {
  onPoint: (statement: string) => void = () => {};

  async #observe<T>(statement: string, run: () => Promise<T>): Promise<T> {
    this.onPoint(statement);
    const result = await run();
    this.onPoint(statement);
    return result;
  }

  override query(text: string, ...values: Value[]): Promise<Row[]> {
    return this.#observe(text, () => super.query(text, ...values));
  }

  override apply(changes: Changes): ReturnType<Sqlite['apply']> {
    return this.#observe('APPLY', () => super.apply(changes));
  }

  override finish(changes: Changes, marks: readonly Row[]): Promise<boolean> {
    return this.#observe('COMMIT', () => super.finish(changes, marks));
  }
}

/** A fault that occurs after `skipped` points whose "CALL STATEMENT" matches `where`. */
interface Fault {
  readonly kind: 'kill' | 'failure';
  readonly where: RegExp;
  skipped: number;
}

/** It replaces the thread's clock, timers and random numbers until it is disposed of. */
export class SteppedStore implements AsyncDisposable {
  readonly port: JournaledStore;
  readonly path: string;
  fault: Fault | null = null;
  isKilled = false;
  /** The number of calls that the worker has executed. */
  calls = 0;
  readonly #database: ObservedSqlite;
  readonly #restorer = new DisposableStack();
  readonly #queue: (() => Promise<void>)[] = [];
  #nowMs = 0;

  constructor(path: string, limits: StoreLimits, random: () => number, count: (event: string) => void) {
    this.path = path;
    mock.timers.enable({ apis: ['setTimeout', 'setInterval'] });
    this.#restorer.defer(() => mock.timers.reset());
    this.#replace(performance, 'now', () => this.#nowMs);
    this.#replace(Math, 'random', random);
    const settings = { location: { kind: 'local', path }, limits, adopt: null, isReadOnly: false } as StoreSettings;
    const file = new SqliteFile(path, 0);
    const database = new ObservedSqlite(file, false, assert.fail);
    const log = new ChangeLog(database, limits);
    const parts = { database, log, journal: new JournalFile(file, database, log, false) };
    const store = new SqlStore(parts, settings, null);
    this.#database = database;
    this.#replace(StoreProxy.prototype, 'call', (call: Call, onFlow?: FlowHandler) => {
      const { promise, resolve, reject } = Promise.withResolvers();
      this.#queue.push(async () => {
        if (this.isKilled) return reject(INJECTED);
        this.calls += 1;
        database.onPoint = (statement) => this.#onPoint(call, statement, count);
        try {
          resolve(await perform(store, parts, call, pagesOf(onFlow)));
          database.checkpointIfNeeded();
        } catch (error) {
          reject(error);
          // The store would retry a merge that fails in the background, and thereby hide its error.
          if (error !== INJECTED) throw error;
        }
      });
      return promise;
    });
    this.port = new JournaledStore(settings, () => {});
  }

  #replace(target: object, name: string, value: unknown): void {
    const original = Reflect.get(target, name);
    Reflect.set(target, name, value);
    this.#restorer.defer(() => Reflect.set(target, name, original));
  }

  #onPoint({ kind }: Call, statement: string, count: (event: string) => void): void {
    this.#nowMs += POINT_MS;
    if (this.isKilled) throw INJECTED;
    const point = `${kind} ${statement.split(' ', 3).join(' ')}`;
    count(point);
    const { fault } = this;
    if (fault === null || !fault.where.test(point) || fault.skipped-- > 0) return;
    this.fault = null;
    count(`${fault.kind} in ${kind}`);
    if (fault.kind === 'kill') this.kill();
    throw INJECTED;
  }

  /** Copies the files as a killed process would leave them to `PATH.killed`, and fails all further calls. */
  kill(): void {
    if (this.isKilled) return;
    this.isKilled = true;
    for (const suffix of ['', '-wal', '.journal'])
      if (existsSync(this.path + suffix)) copyFileSync(this.path + suffix, `${this.path}.killed${suffix}`);
  }

  /** Runs the worker's calls until `call` settles. Returns its result, or null if an injected fault has failed it. */
  async complete<T>(call: Promise<T>): Promise<T | null> {
    let isSettled = false;
    void Promise.allSettled([call]).then(() => {
      isSettled = true;
    });
    for (await untilQuiet(); !isSettled; await untilQuiet()) {
      assert(this.#queue.length > 0, 'a call of the store waits for nothing');
      await this.#queue.shift()?.();
    }
    return call.catch((error) => (error === INJECTED ? null : Promise.reject(error)));
  }

  /** Advances the time, and runs up to `callsMax` background calls. Returns true if none is left. */
  async wait(ms: number, callsMax: number): Promise<boolean> {
    this.#nowMs += ms;
    mock.timers.tick(ms);
    await untilQuiet();
    for (let calls = 0; calls < callsMax && this.#queue.length > 0; calls += 1) {
      await this.#queue.shift()?.();
      await untilQuiet();
    }
    return this.#queue.length === 0;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    using _ = this.#restorer;
    this.isKilled = true;
    await this.complete(this.port.close());
    await this.wait(0, Infinity);
    this.#database.close();
  }
}

/** Waits until the main thread's side has nothing to do, so that the speed of the disk does not affect a run. */
async function untilQuiet(): Promise<void> {
  do await nextTurn();
  while (process.getActiveResourcesInfo().includes('FSReqCallback'));
}

function pagesOf(onFlow: FlowHandler | undefined): Pages {
  const arrived: (Page | null)[] = [];
  const pages: Pages = {
    onFlow: (flow) => flow.kind === 'page' && arrived.push(flow.page),
    send: async (rows) => onFlow?.({ kind: 'page', page: { rows, isLast: false } }, () => {}),
    next: async () => {
      const page = arrived.shift() as Page | null;
      if (page?.isLast === false) onFlow?.({ kind: 'taken', bytes: page.rows.length }, pages.onFlow);
      return page;
    },
  };
  return pages;
}
