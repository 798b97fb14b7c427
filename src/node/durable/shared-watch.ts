/** S9: who else serves from a shared store. A node that is no member does so only where this cluster's state directories were copied. */
import { type NodeRow, type SharedStore, StoreError } from '../../durable/store-port.ts';
import type { NodeContext } from '../context.ts';
import type { StoreSession } from './store-session.ts';

const BEAT_MS = 1000;
/** A node that serves has counted up its row within this time. */
const QUIET_MS = 2500;

export class SharedWatch {
  /** Address of a node that serves and is no member; null: none was seen lately. */
  stranger: string | null = null;
  /** No stranger has served for long enough: copies may be loaded. */
  isAlone = false;
  /** When the store took a beat last. */
  wroteAtMs: number = Number.NEGATIVE_INFINITY;
  readonly #context: NodeContext;
  readonly #store: SharedStore;
  readonly #session: StoreSession;
  /** By incarnation; null: the last look failed. */
  #beats: Map<string, number> | null = null;
  #quietSinceMs = 0;
  /** When the last beat that was answered had been sent. */
  #lookedAtMs = 0;
  #askedAtMs: number = Number.NEGATIVE_INFINITY;
  #isAsking = false;

  constructor(context: NodeContext, store: SharedStore, session: StoreSession) {
    this.#session = session;
    this.#context = context;
    this.#store = store;
  }

  /**
   * Whether this node may claim a copy that the partition's current history has not claimed yet. No node can show that it serves while
   * the store is read-only, so after that the store must be writable and free of strangers for the whole quiet period.
   */
  get mayTakeOver(): boolean {
    const { wasReadOnly, writableSinceMs } = this.#session;
    return !wasReadOnly || (this.isAlone && this.#lookedAtMs - writableSinceMs >= QUIET_MS);
  }

  /** Of the beat that is under way; 0: none is. */
  get unansweredMs(): number {
    return this.#isAsking ? this.#context.nowMs - this.#askedAtMs : 0;
  }

  async tick(serves: boolean): Promise<void> {
    const { nowMs } = this.#context;
    if (this.#isAsking || nowMs - this.#askedAtMs < (this.isAlone ? BEAT_MS : BEAT_MS / 2)) return;
    this.#isAsking = true;
    this.#askedAtMs = nowMs;
    try {
      this.#look((serves ? await this.#beat() : null) ?? (await this.#store.beat(false)));
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      this.#beats = null;
      this.isAlone = false;
    }
    this.#isAsking = false;
  }

  /** Returns null if the store is read-only. @throws StoreError */
  async #beat(): Promise<readonly NodeRow[] | null> {
    try {
      const rows = await this.#store.beat(true);
      this.wroteAtMs = this.#askedAtMs;
      this.#session.onWritten();
      return rows;
    } catch (error) {
      if (!(error instanceof StoreError) || error.trouble !== 'read-only') throw error;
      this.#session.onReadOnly(error);
      return null;
    }
  }

  #look(rows: readonly NodeRow[]): void {
    this.#lookedAtMs = this.#askedAtMs;
    const members = this.#context.clusterMap?.members.flatMap((one) => (one === null ? [] : [one.incarnation])) ?? [];
    const before = this.#beats;
    this.#beats = new Map(rows.map(({ incarnation, beats }) => [incarnation, beats]));
    const stranger =
      before &&
      rows.find(({ incarnation, beats }) => before.get(incarnation) !== beats && !members.includes(incarnation));
    if (before === null || stranger) this.#quietSinceMs = this.#context.touch();
    this.isAlone = this.#askedAtMs - this.#quietSinceMs >= QUIET_MS;
    this.stranger = this.isAlone ? null : (stranger?.address ?? this.stranger);
  }
}
