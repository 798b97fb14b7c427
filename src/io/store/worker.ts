/**
 * The entry point of the durable store's worker thread. It executes the calls that store-proxy.ts sends, and imports
 * only the database driver that is needed.
 */

import { type MessagePort, parentPort, workerData } from 'node:worker_threads';
import { type Page, StoreError } from '../../durable/store-port.ts';
import { type Pages, perform } from './calls.ts';
import { ChangeLog } from './change-log.ts';
import { JournalFile } from './journal-file.ts';
import {
  ALIVE_MS,
  type Call,
  type Flow,
  type FromThread,
  type StoreWorkerData,
  type ToThread,
  transferOf,
  WINDOW_BYTES,
} from './messages.ts';
import type { Postgres } from './postgres.ts';
import { SqlStore, type StoreParts } from './sql-store.ts';
import type { Sqlite } from './sqlite.ts';
import { SqliteFile } from './sqlite-file.ts';
import { bytesWrittenByThread, SAMPLE_MS } from './write-meter.ts';

const WRITING_CALLS: readonly Call['kind'][] = ['write', 'drop', 'mergeJournal', 'endJournal', 'mergeLog'];

const port = parentPort as MessagePort;
const { settings, user } = workerData as StoreWorkerData;

function post(message: FromThread): void {
  port.postMessage(message, transferOf(message));
}

/** Sends and receives the pages of rows of one call, with flow control. */
class PageChannel implements Pages {
  readonly #id: number;
  readonly #arrived: (Page | null)[] = [];
  #bytesInFlight = 0;
  #wake: (() => void) | null = null;

  constructor(id: number) {
    this.#id = id;
  }

  onFlow(flow: Flow): void {
    if (flow.kind === 'page') this.#arrived.push(flow.page);
    else this.#bytesInFlight -= flow.bytes;
    this.#wake?.();
  }

  async next(): Promise<Page | null> {
    while (this.#arrived.length === 0) await this.#waitForMessage();
    const page = this.#arrived.shift() ?? null;
    if (page?.isLast === false) post({ id: this.#id, kind: 'taken', bytes: page.rows.length });
    return page;
  }

  async send(rows: Uint8Array): Promise<void> {
    this.#bytesInFlight += rows.length;
    post({ id: this.#id, kind: 'page', page: { rows, isLast: false } });
    while (this.#bytesInFlight >= WINDOW_BYTES) await this.#waitForMessage();
  }

  #waitForMessage(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }
}

async function loadDatabase(): Promise<StoreParts & { readonly database: Sqlite | Postgres }> {
  const { location, limits, isReadOnly } = settings;
  if (location.kind === 'shared') {
    const { Postgres } = await import('./postgres.ts');
    const warn = (message: string): void => post({ kind: 'warning', event: 'store settings need attention', message });
    return { database: new Postgres(location.url, limits, isReadOnly, warn), journal: null, log: null };
  }
  const { Sqlite } = await import('./sqlite.ts');
  const file = new SqliteFile(location.path, limits.holderMs);
  const sqlite = new Sqlite(file, isReadOnly, (message) =>
    post({ kind: 'warning', event: 'store is held up', message }),
  );
  const log = new ChangeLog(sqlite, limits);
  return { database: sqlite, journal: new JournalFile(file, sqlite, log, isReadOnly), log };
}

const parts = await loadDatabase();
const { database } = parts;
const store = new SqlStore(parts, settings, user);
const calls = new Map<number, PageChannel>();
let sampledBytes = 0;
let commits = 0;

/**
 * Executes a call and posts its result or `StoreError` to the main thread. Any other error crashes the worker, and the
 * next call starts a new one.
 */
async function handleCall(id: number, call: Call): Promise<void> {
  const pages = new PageChannel(id);
  calls.set(id, pages);
  if (WRITING_CALLS.includes(call.kind)) commits += 1;
  try {
    post({ id, kind: 'done', result: await perform(store, parts, call, pages) });
    if (database.kind === 'local' && WRITING_CALLS.includes(call.kind)) database.checkpointIfNeeded();
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
    post({ id, kind: 'failed', category: error.category, message: error.message });
  }
  calls.delete(id);
}

function postSample(): void {
  const bytes = bytesWrittenByThread() - sampledBytes;
  post({ kind: 'sample', bytes, commits });
  sampledBytes += bytes;
  commits = 0;
}

if (database.kind === 'local') setInterval(postSample, SAMPLE_MS);
port.on('message', (message: ToThread) => {
  if (message.kind === 'page' || message.kind === 'taken') calls.get(message.id)?.onFlow(message);
  else void handleCall(message.id, message);
});
setInterval(() => calls.size > 0 && post({ kind: 'alive' }), ALIVE_MS);
