/** Adds up what the replicas of a node use of each quota, and recounts new replicas in bounded steps (Q3, Q4). */
import type { PrefixMatcher } from '../../base/prefix-matcher.ts';
import { PrefixUsage, type UsageSums } from '../../keyspace/prefix-usage.ts';
import type { NodeContext } from '../context.ts';
import { PlacementCorrection } from './placement-correction.ts';

/** The number of slots that one event-loop turn recounts. */
export const RECOUNT_SLOTS_PER_TURN = 4096;

export class QuotaUsage {
  readonly prefixes: PrefixMatcher;
  readonly #context: NodeContext;
  readonly #totals: UsageSums;
  /** The counts of each replica by partition ID, in the order in which the node received the partitions. */
  readonly #tables: Map<number, PrefixUsage> = new Map();
  readonly #correction: PlacementCorrection;
  #isRecounting = false;

  constructor(context: NodeContext, prefixes: PrefixMatcher) {
    const { length } = prefixes.names;
    this.prefixes = prefixes;
    this.#context = context;
    this.#totals = { used: new Float64Array(length), evictable: new Float64Array(length) };
    this.#correction = new PlacementCorrection(context, prefixes.names, this.#tables, this.#totals);
  }

  /** Returns the bytes that count against a quota. */
  usedBytes(quota: number): number {
    const { exemptBytes, scales } = this.#correction;
    const ownBytes = (this.#totals.used[quota] as number) - (exemptBytes[quota] as number);
    return Math.max(0, ownBytes) * (scales[quota] as number);
  }

  /** Returns the part of `usedBytes` that belongs to evictable keys. */
  evictableBytes(quota: number): number {
    const evictable = this.#totals.evictable[quota] as number;
    return evictable === 0 ? 0 : (evictable * this.usedBytes(quota)) / (this.#totals.used[quota] as number);
  }

  /** Starts counting the node's new key tables, and stops counting those that it no longer serves. */
  update(): void {
    const { replicas } = this.#context;
    let hasChanged = false;
    for (let id = 0; id < replicas.length; id += 1) {
      const keys = replicas[id]?.state.keys;
      const counted = this.#tables.get(id);
      if (counted === keys?.usage) continue;
      hasChanged = true;
      counted?.detach();
      keys?.usage?.detach();
      if (keys === undefined) this.#tables.delete(id);
      else this.#tables.set(id, new PrefixUsage(keys, this.prefixes, this.#totals));
    }
    if (hasChanged && !this.#isRecounting) this.#recount();
    this.#correction.update(hasChanged);
  }

  readonly #recount = (): void => {
    let steps = RECOUNT_SLOTS_PER_TURN;
    for (const [id, usage] of this.#tables)
      if (steps > 0 && this.#context.replicas[id]?.state.keys.usage === usage) steps -= usage.build(steps);
    this.#isRecounting = steps === 0 && !this.#context.stopping;
    if (this.#isRecounting) this.#context.ports.timers.atTurnEnd(this.#continueRecount);
  };

  readonly #continueRecount = (): void => {
    this.#recount();
    this.#correction.update(false);
  };

  /** Stops all counting, and frees its memory. */
  close(): void {
    for (const usage of this.#tables.values()) usage.detach();
    this.#tables.clear();
  }
}
