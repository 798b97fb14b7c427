/**
 * Defines the messages between the durable store's worker thread and its proxy on the main thread. Pages of rows flow
 * in both directions, and the receiver acknowledges each page for flow control.
 */

import type { Revision } from '../../base/revision.ts';
import type {
  BatchPart,
  Claim,
  Page,
  Roster,
  StoredCopy,
  StoreErrorKind,
  StoreIdentity,
} from '../../durable/store-port.ts';
import type { StoreLocation } from '../../durable/store-url.ts';
import { transferListOf } from '../threads/threads.ts';
import type { Generation } from './journal-format.ts';
import type { WriteSample } from './write-meter.ts';

/** The flow-control window. A sender pauses while this many bytes of pages are unacknowledged. */
export const WINDOW_BYTES: number = 512 * 1024;
/**
 * The interval at which the store's worker thread sends a liveness message, and at which the main thread checks for
 * one.
 */
export const ALIVE_MS = 1000;

export interface StoreLimits {
  /** The timeout for operations that cost the database almost no work: connecting, BEGIN and closing. */
  readonly replyMs: number;
  /** The timeout for one SQL statement. `idleMs` limits the pause between two statements of a transaction (S7). */
  readonly statementMs: number;
  readonly idleMs: number;
  /** How long to wait for another process to release the lock on the SQLite file. */
  readonly holderMs: number;
  /** How long the store's worker thread may be unresponsive, for example on a hung disk, before it is terminated. */
  readonly silenceMs: number;
  /** The interval at which a journal is merged into the tables, unless half of it fills up sooner (S34). */
  readonly mergeMs: number;
  /** The number of changed rows that may arrive together without counting as a heavy load (S38). */
  readonly burstRows: number;
  /** The approximate duration of each transaction that merges the change log. */
  readonly sliceMs: number;
  /** The size limit of the change log. It grows in proportion to a delay above the default. */
  readonly logBytes: number;
}

export const defaultLimits: StoreLimits = {
  replyMs: 5000,
  statementMs: 30_000,
  idleMs: 5000,
  holderMs: 5000,
  silenceMs: 120_000,
  mergeMs: 1000,
  burstRows: 5000,
  sliceMs: 25,
  logBytes: 256 * 1024 * 1024,
};

export interface StoreSettings {
  readonly location: StoreLocation;
  /** The ID of another cluster whose store this node may take over (`--store-adopt`), or null (S9). */
  readonly adopt: string | null;
  /**
   * The directory for backup files of rows that are about to be overwritten (S19). `version` is the keyval version that
   * is recorded in these files.
   */
  readonly rescueFolder: string;
  readonly version: string;
  readonly isReadOnly: boolean;
  readonly limits: StoreLimits;
}

export interface StoreWorkerData {
  readonly settings: StoreSettings;
  /**
   * The identity with which a previous worker thread opened the store, or null if the store has not been opened yet.
   */
  readonly user: StoreIdentity | null;
}

export interface StoreContents {
  readonly cluster: string;
  readonly partitions: number;
  readonly copies: readonly StoredCopy[];
}

/** Whether more of the change log is due now, later or only after further writes, or the store no longer has a log. */
export type MergeProgress = 'more' | 'later' | 'idle' | 'done';

export type Call =
  | { readonly kind: 'open'; readonly user: StoreIdentity }
  | { readonly kind: 'claim'; readonly claims: readonly Claim[]; readonly verifiesLog: boolean }
  | {
      readonly kind: 'write';
      readonly parts: readonly BatchPart[];
      readonly page: Page | null;
      readonly deferMs: number;
    }
  | { readonly kind: 'read'; readonly partition: number }
  | { readonly kind: 'drop'; readonly partition: number; readonly rescueAbove: Revision | null }
  | { readonly kind: 'writeRosters'; readonly rosters: readonly Roster[] }
  | { readonly kind: 'beat'; readonly serves: boolean; readonly isStopping: boolean }
  | { readonly kind: 'mergeJournal'; readonly records: Generation; readonly deferMs: number }
  | { readonly kind: 'mergeLog'; readonly deferMs: number; readonly isPaused: boolean }
  | { readonly kind: 'endJournal'; readonly deferMs: number }
  | { readonly kind: 'isErased' | 'erase'; readonly erasure: string }
  | { readonly kind: 'startJournal' | 'hasFiles' }
  | { readonly kind: 'contents' | 'readRosters' | 'setAside' | 'close' };

export type Flow =
  { readonly kind: 'page'; readonly page: Page | null } | { readonly kind: 'taken'; readonly bytes: number };

export type Outcome =
  | { readonly kind: 'done'; readonly result: unknown }
  | { readonly kind: 'failed'; readonly category: StoreErrorKind; readonly message: string };

/** The log event under which a node reports a warning of its store. */
export type WarningEvent = 'store is held up' | 'store settings need attention';
export type WarningHandler = (message: string, event: WarningEvent) => void;

/** A message to the store's worker thread. `id` identifies the call that the message belongs to. */
export type ToThread = (Call | Flow) & { readonly id: number };
export type FromThread =
  | ((Outcome | Flow) & { readonly id: number })
  | { readonly kind: 'alive' }
  | ({ readonly kind: 'sample' } & WriteSample)
  | { readonly kind: 'warning'; readonly event: WarningEvent; readonly message: string };

/** Returns the transfer list for `postMessage`. */
export function transferOf(message: ToThread | FromThread): ArrayBuffer[] {
  return 'page' in message && message.page !== null ? transferListOf(message.page.rows) : [];
}
