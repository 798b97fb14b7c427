/** Executes the calls that the durable store's worker thread receives. */
import type { Page } from '../../durable/store-port.ts';
import type { JournalFile } from './journal-file.ts';
import type { Call, Flow } from './messages.ts';
import type { Postgres } from './postgres.ts';
import type { SqlStore, StoreParts } from './sql-store.ts';
import type { Sqlite } from './sqlite.ts';

/** The pages of rows that one call receives or sends. */
export interface Pages {
  onFlow(flow: Flow): void;
  next(): Promise<Page | null>;
  send(rows: Uint8Array): Promise<void>;
}

/** Returns the result of a call, or a promise of it. */
export function perform(store: SqlStore, { database, journal }: StoreParts, call: Call, pages: Pages): unknown {
  switch (call.kind) {
    case 'open':
      return store.open(call.user);
    case 'contents':
      return store.contents();
    case 'claim':
      return store.claim(call.claims, call.verifiesLog);
    case 'write':
      pages.onFlow({ kind: 'page', page: call.page });
      return store.write(call.parts, () => pages.next(), call.deferMs);
    case 'read':
      return store.read(call.partition, (rows) => pages.send(rows));
    case 'drop':
      return store.drop(call.partition, call.rescueAbove);
    case 'startJournal':
      return store.transact((copies) => (journal as JournalFile).start(copies));
    case 'mergeJournal':
      return store.transact((copies) => (journal as JournalFile).merge(call.records, copies), call.deferMs);
    case 'mergeLog':
      return store.mergeLog(call.deferMs, call.isPaused);
    case 'endJournal':
      return store.transact((copies) => (journal as JournalFile).end(copies), call.deferMs);
    case 'hasFiles':
      return (journal as JournalFile).hasFiles();
    case 'readRosters':
      return store.readRosters();
    case 'writeRosters':
      return store.writeRosters(call.rosters);
    case 'isErased':
      return store.isErased(call.erasure);
    case 'erase':
      return store.erase(call.erasure);
    case 'setAside':
      return (database as Sqlite).setAside();
    case 'beat':
      return (database as Postgres).beat(store.user, call.serves, call.isStopping);
    case 'close':
      return database.close();
  }
}
