/** S9: who else serves from a shared store. A node that is no member does so only where this cluster's state directories were copied. */
import { type NodeRow, type SharedStore, StoreError } from '../../durable/store-port.ts';
import type { NodeContext } from '../context.ts';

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
  /** By incarnation; null: the last look failed. */
  #beats: Map<string, number> | null = null;
  #quietSinceMs = 0;
  #askedAtMs: number = Number.NEGATIVE_INFINITY;
  #isAsking = false;

  constructor(context: NodeContext, store: SharedStore) {
    this.#context = context;
    this.#store = store;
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
      this.#look(await this.#store.beat(serves));
      if (serves) this.wroteAtMs = nowMs;
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      this.#beats = null;
      this.isAlone = false;
    }
    this.#isAsking = false;
  }

  #look(rows: readonly NodeRow[]): void {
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
