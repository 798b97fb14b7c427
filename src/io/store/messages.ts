/** What passes between a store's thread and its proxy. Pages go either way, and the receiver tells each that it has taken. */
import type { Revision } from '../../base/revision.ts';
import type { BatchPart, Claim, Copy, Page, Roster, StoreTrouble, StoreUser } from '../../durable/store-port.ts';
import type { StorePlace } from '../../durable/store-url.ts';

/** No further page is sent while so many bytes are not taken yet. */
export const WINDOW_BYTES: number = 512 * 1024;
/** So often the thread says that it runs, and the proxy looks whether it has. */
export const ALIVE_MS = 1000;

export interface StoreLimits {
  /** For what takes a database no work: a connection, BEGIN, closing. */
  readonly answerMs: number;
  /** S7: for a statement, and between two of a transaction. */
  readonly statementMs: number;
  readonly idleMs: number;
  /** For the former holder of a file to end. */
  readonly holderMs: number;
  /** For a thread that is blocked, as by a disk that hangs. */
  readonly silenceMs: number;
}

export const usualLimits: StoreLimits = {
  answerMs: 5000,
  statementMs: 30_000,
  idleMs: 5000,
  holderMs: 5000,
  silenceMs: 120_000,
};

export interface StoreSettings {
  readonly place: StorePlace;
  /** S9: id of the cluster whose store may be taken over. */
  readonly adopt: string | null;
  /** S19: where backup files go, and the version of keyval that they name. */
  readonly rescueFolder: string;
  readonly version: string;
  readonly isReadOnly: boolean;
  readonly limits: StoreLimits;
}

export interface StoreWork {
  readonly settings: StoreSettings;
  /** For whom a former thread had opened the store. */
  readonly user: StoreUser | null;
}

export interface Contents {
  readonly cluster: string;
  readonly partitions: number;
  readonly copies: readonly Copy[];
}

export type Call =
  | { readonly kind: 'open'; readonly user: StoreUser }
  | { readonly kind: 'claim'; readonly claims: readonly Claim[] }
  | { readonly kind: 'write'; readonly parts: readonly BatchPart[]; readonly page: Page | null }
  | { readonly kind: 'read'; readonly partition: number }
  | { readonly kind: 'drop'; readonly partition: number; readonly rescueAbove: Revision | null }
  | { readonly kind: 'writeRosters'; readonly rosters: readonly Roster[] }
  | { readonly kind: 'beat'; readonly serves: boolean }
  | { readonly kind: 'contents' | 'readRosters' | 'setAside' | 'close' };

export type Flow =
  | { readonly kind: 'page'; readonly page: Page | null }
  | { readonly kind: 'taken'; readonly bytes: number };

export type Outcome =
  | { readonly kind: 'done'; readonly result: unknown }
  | { readonly kind: 'failed'; readonly trouble: StoreTrouble; readonly message: string };

/** The log event under which a node reports a warning of its store. */
export type WarningEvent = 'store is held up' | 'store settings need attention';
export type WarningHandler = (message: string, event: WarningEvent) => void;

/** `id` names the call. */
export type ToThread = (Call | Flow) & { readonly id: number };
export type FromThread =
  | ((Outcome | Flow) & { readonly id: number })
  | { readonly kind: 'alive' }
  | { readonly kind: 'warning'; readonly event: WarningEvent; readonly message: string };

/** The buffer that changes threads with a message. */
export function transferOf(message: ToThread | FromThread): ArrayBuffer[] {
  return 'page' in message && message.page !== null ? [message.page.rows.buffer as ArrayBuffer] : [];
}
