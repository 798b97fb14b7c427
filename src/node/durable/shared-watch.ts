/**
 * Writes this node's heartbeat to a shared store, and watches for heartbeats from nodes outside the cluster (S9). Such
 * a node exists only if this cluster's state directories were copied and started as a second cluster.
 */
import { type HeartbeatRow, type SharedStore, STOPPING_SUFFIX, StoreError } from '../../durable/store-port.ts';
import type { NodeContext } from '../context.ts';
import type { StoreSession } from './store-session.ts';

const HEARTBEAT_MS = 1000;
/** Every node that serves from the shared store increments its heartbeat counter at least once within this time. */
const QUIET_MS = 2500;

/** How long after its start a node waits for its first polls of a store that has not failed, before `mayBeInUse` ends. */
const FIRST_POLLS_MS = 10_000;

export class SharedWatch {
  /** The address of a non-member node that is serving from the shared store, or null if none was seen recently. */
  foreignNode: string | null = null;
  /**
   * True if no non-member node has sent a heartbeat for `QUIET_MS`, so that partitions may be loaded from the store.
   */
  isAlone = false;
  /** The send time of this node's last heartbeat that the store accepted. */
  wroteAtMs: number = Number.NEGATIVE_INFINITY;
  readonly #context: NodeContext;
  readonly #store: SharedStore;
  readonly #session: StoreSession;
  /** The heartbeat counters from the last poll, by incarnation. Null before the first poll and after a failed one. */
  #beats: Map<string, number> | null = null;
  #quietSinceMs = 0;
  /** The start time of the last successful poll of the heartbeat table. */
  #polledAtMs = 0;
  #sentAtMs: number = Number.NEGATIVE_INFINITY;
  #isInFlight = false;

  constructor(context: NodeContext, store: SharedStore, session: StoreSession) {
    this.#session = session;
    this.#context = context;
    this.#store = store;
  }

  /**
   * True if this node may claim a stored partition that no primary has claimed since the partition was last loaded.
   * Nodes cannot write heartbeats while the store is read-only. After such a period, the store must therefore be
   * writable for `QUIET_MS` without a heartbeat from a non-member.
   */
  get mayTakeOver(): boolean {
    const { wasReadOnly, writableSinceMs } = this.#session;
    return !wasReadOnly || (this.isAlone && this.#polledAtMs - writableSinceMs >= QUIET_MS);
  }

  /**
   * True if another cluster serves from the store, or if this node has yet to find out. No partition may then restart
   * empty, because that deletes its rows (S9). A store that fails does not delay the restart.
   */
  get mayBeInUse(): boolean {
    const { nowMs, startedAtMs } = this.#context;
    const isUnknown = !this.isAlone && this.#session.failure === null && nowMs - startedAtMs < FIRST_POLLS_MS;
    return isUnknown || this.foreignNode !== null;
  }

  /** True if this node has recently written its heartbeat. */
  get isBeating(): boolean {
    return this.#context.nowMs - this.wroteAtMs < 2 * QUIET_MS;
  }

  /** Returns true if the last poll started after `sinceMs`, and found no heartbeat of this incarnation (H25). */
  lacks(incarnation: string, sinceMs: number): boolean {
    return this.#polledAtMs > sinceMs && this.#beats?.has(incarnation) === false;
  }

  /** How long the current heartbeat has been in flight, or 0 if none is. */
  get unansweredMs(): number {
    return this.#isInFlight ? this.#context.nowMs - this.#sentAtMs : 0;
  }

  async tick(serves: boolean): Promise<void> {
    const { nowMs } = this.#context;
    if (this.#isInFlight || nowMs - this.#sentAtMs < (this.isAlone ? HEARTBEAT_MS : HEARTBEAT_MS / 2)) return;
    this.#isInFlight = true;
    this.#sentAtMs = nowMs;
    try {
      this.#onHeartbeats((serves ? await this.#beat() : null) ?? (await this.#store.beat(false)));
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      this.#beats = null;
      this.isAlone = false;
    }
    this.#isInFlight = false;
  }

  /**
   * Writes this node's heartbeat and returns the heartbeat rows of all nodes, or null if the store is read-only.
   * @throws StoreError on any other failure.
   */
  async #beat(): Promise<readonly HeartbeatRow[] | null> {
    try {
      const rows = await this.#store.beat(true, this.#context.isStopRequested);
      this.wroteAtMs = this.#sentAtMs;
      this.#session.onWritten();
      return rows;
    } catch (error) {
      if (!(error instanceof StoreError) || error.category !== 'read-only') throw error;
      this.#session.onReadOnly(error);
      return null;
    }
  }

  #onHeartbeats(rows: readonly HeartbeatRow[]): void {
    this.#polledAtMs = this.#sentAtMs;
    const members = this.#context.clusterMap?.members.flatMap((one) => (one === null ? [] : [one.incarnation])) ?? [];
    const before = this.#beats;
    this.#beats = new Map(rows.map(({ incarnation, beats }) => [incarnation, beats]));
    const outsiders = rows.filter(
      ({ incarnation, beats }) =>
        before !== null && before.get(incarnation) !== beats && !members.includes(incarnation),
    );
    const [outsider] = outsiders;
    if (before === null || outsider) this.#quietSinceMs = this.#context.touch();
    this.isAlone = this.#sentAtMs - this.#quietSinceMs >= QUIET_MS;
    this.foreignNode = this.isAlone ? null : (outsider?.address ?? this.foreignNode);
    const serving = outsiders.map(({ address }) => address).filter((address) => !address.endsWith(STOPPING_SUFFIX));
    const hasServed = Number.isFinite(this.wroteAtMs);
    if (serving.length > 0 && !hasServed) this.#context.clones.onForeignHeartbeats(serving);
  }
}
