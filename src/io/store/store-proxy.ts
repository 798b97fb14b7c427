/**
 * Implements `StorePort` on the main thread by forwarding each call to the worker thread that runs the database driver.
 */
import type { Revision } from '../../base/revision.ts';
import type {
  Batch,
  BatchResult,
  Claim,
  HeartbeatRow,
  Page,
  ReadResult,
  Rescue,
  Roster,
  StoredCopy,
  StoreIdentity,
  StoreKind,
  StorePort,
} from '../../durable/store-port.ts';
import { storeName } from '../../durable/store-url.ts';
import { type Call, type StoreContents, type StoreSettings, type WarningHandler, WINDOW_BYTES } from './messages.ts';
import { type FlowHandler, StoreThread } from './store-thread.ts';

/**
 * The maximum number of pages that are encoded per acknowledged page. The limit lets the main thread serve requests
 * while the flow-control window fills.
 */
const PAGES_PER_ACK = 2;

export class StoreProxy implements StorePort {
  readonly kind: StoreKind;
  readonly name: string;
  readonly mayAdopt: boolean;
  readonly #thread: StoreThread;

  constructor(settings: StoreSettings, warn: WarningHandler) {
    this.kind = settings.place.kind;
    this.name = storeName(settings.place);
    this.mayAdopt = settings.adopt !== null;
    this.#thread = new StoreThread({ settings, user: null }, warn);
  }

  protected call<T>(call: Call, onFlow?: FlowHandler): Promise<T> {
    return this.#thread.call(call, onFlow);
  }

  async open(user: StoreIdentity): Promise<void> {
    await this.call({ kind: 'open', user });
    this.#thread.work = { ...this.#thread.work, user: { ...user, hasUsedStore: true } };
  }

  contents(): Promise<StoreContents> {
    return this.call({ kind: 'contents' });
  }

  claim(claims: readonly Claim[]): Promise<readonly StoredCopy[]> {
    return this.call({ kind: 'claim', claims });
  }

  write(batch: Batch): Promise<BatchResult> {
    let bytesInFlight = 0;
    let hasMore = true;
    const next = (): Page | null => {
      const page = batch.next();
      hasMore = page?.isLast === false;
      bytesInFlight += page?.rows.length ?? 0;
      return page;
    };
    return this.call({ kind: 'write', parts: batch.parts, page: next() }, (flow, reply) => {
      if (flow.kind === 'taken') bytesInFlight -= flow.bytes;
      for (let pages = 0; pages < PAGES_PER_ACK && hasMore && bytesInFlight < WINDOW_BYTES; pages += 1)
        reply({ kind: 'page', page: next() });
    });
  }

  read(partition: number, take: (rows: Uint8Array) => void): Promise<ReadResult> {
    return this.call({ kind: 'read', partition }, (flow, reply) => {
      if (flow.kind !== 'page' || flow.page === null) return;
      const bytes = flow.page.rows.length;
      take(flow.page.rows);
      // A message port delivers up to a thousand messages in one turn. An immediate reply would let the worker refill
      // it, and the node could not send heartbeats meanwhile.
      setImmediate(reply, { kind: 'taken', bytes });
    });
  }

  drop(partition: number, rescueAbove: Revision | null): Promise<readonly Rescue[]> {
    return this.call({ kind: 'drop', partition, rescueAbove });
  }

  readRosters(): Promise<readonly Roster[]> {
    return this.call({ kind: 'readRosters' });
  }

  writeRosters(rosters: readonly Roster[]): Promise<void> {
    return this.call({ kind: 'writeRosters', rosters });
  }

  setAside(): Promise<string> {
    return this.call({ kind: 'setAside' });
  }

  beat(serves: boolean): Promise<readonly HeartbeatRow[]> {
    return this.call({ kind: 'beat', serves });
  }

  close(): Promise<void> {
    return this.#thread.close();
  }
}
