/** What the phases that put a load of drawn sizes on a healed cluster have in common. */
import { DEFAULT_LEASE_MS } from '../../../src/client/input/options.ts';
import type { ClusterMap, MapPartition } from '../../../src/cluster/cluster-map.ts';
import { minOf } from '../../../src/cluster/electorate.ts';
import { hasReason, KeyvalError } from '../../../src/errors.ts';
import { STALL_MS } from '../../../src/node/durable/settling.ts';
import type { PartitionPrimary } from '../../../src/node/partition/partition-primary.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { newestMapOf } from '../../../src/testing/observers/newest-state.ts';
import { SideClient } from '../combined/side-client.ts';
import { ProgressChecks } from '../scenario/progress-checks.ts';
import { RunPart } from '../scenario/run-part.ts';
import { commanderOf, writeProblemOf } from '../scenario/wholeness.ts';
import type { Workload } from '../scenario/workload.ts';
import type { Draws } from './draws.ts';

/** Gigabit links with the socket buffers of Linux. The seed's own links may be too thin for large sizes. */
export const WIDE_LINK = { bytesPerMs: 125_000, roomBytes: 4_194_304 } as const;
export const TIMEOUT_MS = 60_000;
/** A node that is absent for this long leaves the in-sync sets. */
const ABSENCE_MS = 2000;
const ELECTION_POLL_MS = 100;
/** The round trips that a restarted node may need to connect, elect a commander and receive a snapshot. */
const RETURN_ROUND_TRIPS = 40;
/** A client renews its lease after a third of it, so an outage of this length can end the lease. */
export const LEASE_OUTAGE_MS: number = (2 * DEFAULT_LEASE_MS) / 3;

/** Returns the sizes just below, at and just above each threshold. */
export function around(...thresholds: readonly number[]): number[] {
  return thresholds.flatMap((size) => [size - 1, size, size + 1]);
}

/** Returns ASCII text that depends on `id`. Its period is odd, so that a misplaced chunk changes it. */
export function textOf(id: number, bytes: number): string {
  return ''.padEnd(bytes, `${id}:abcdefghijklmnopqrstuvwxyz`.slice(0, 23));
}

export abstract class LoadPhase extends RunPart {
  protected readonly draws: Draws;
  /** The partition that receives the load. */
  protected readonly partition: number;
  readonly #rule: string;
  readonly #startMs: number = this.world.nowMs;
  readonly #sides: SideClient[] = [];
  /** The end of the last interruption during which the partition had to wait for the absent node's store. */
  #storeReturnsAtMs: number = Number.NEGATIVE_INFINITY;
  /** True if the partition has waited for a required replica for so long that leases may have expired. */
  #hasOutlastedLeases = false;

  /** @param rule The name of the invariant that a failure reports. */
  constructor(load: Workload, draws: Draws, rule: string) {
    super(load);
    this.draws = draws;
    this.#rule = rule;
    this.partition = this.world.random(rule).below(this.cluster.settings.partitions);
  }

  /** Runs the phase, unless the run has already failed, and leaves the cluster serving. */
  async run(): Promise<void> {
    const progress = new ProgressChecks(this.load);
    this.cluster.calmOperator();
    this.cluster.network.widen(WIDE_LINK.bytesPerMs, WIDE_LINK.roomBytes);
    await progress.mustServe();
    if (this.world.breach !== null) return;
    await this.check();
    await this.load.memory.mustRebalance();
    const running = this.#sides.filter(({ process }) => process.state !== 'dead');
    await this.mustFinish('closing the clients', Promise.all(running.map(({ client }) => client.close())));
    for (const side of this.#sides) side.crash(false);
    await progress.mustServe();
  }

  protected abstract check(): Promise<void>;

  protected get map(): ClusterMap {
    return newestMapOf(this.cluster) as ClusterMap;
  }

  protected get primary(): PartitionPrimary | null {
    return this.replicas[0]?.node?.context.primaries[this.partition] ?? null;
  }

  /** The machines of the partition's in-sync replicas, starting with its primary. */
  protected get replicas(): Seat[] {
    const { members, partitions } = this.map;
    const { primary = -1, isr = [] } = partitions[this.partition] ?? {};
    return [...new Set([primary, ...isr])].flatMap((slot) =>
      this.cluster.seats.filter(({ address }) => address === members[slot]?.address),
    );
  }

  protected slotOf({ address }: Seat): number {
    return this.map.members.findIndex((member) => member?.address === address);
  }

  protected addClient(isInternal = false): SideClient {
    const side = new SideClient(this.load, { timeoutMs: TIMEOUT_MS, failFast: false, isInternal });
    this.#sides.push(side);
    return side;
  }

  /** Takes a node away, and resolves when it runs again. The only in-sync replica of a partition is never killed. */
  protected async interrupt(seat: Seat, how: 'pause' | 'restart'): Promise<void> {
    const slot = this.slotOf(seat);
    const isKilled = how === 'restart' && this.map.partitions.every(({ isr }) => isr.some((other) => other !== slot));
    this.world.trace.line('fault', `${this.#rule}: ${seat.host} is absent for ${ABSENCE_MS} ms`);
    const entry = this.map.partitions[this.partition] as MapPartition;
    // Without one of two voters, there is no commander that could remove the node from the in-sync and durable sets.
    const voters = commanderOf(this.cluster)?.node?.context.control.status.voters ?? [];
    const isOneOfTwo = voters.length === 2 && voters.includes(seat.address);
    if (isOneOfTwo || entry.isr.length <= minOf(this.map, entry)) this.#expectOutage();
    if (isKilled) this.cluster.crashNode(seat, false);
    else seat.process?.pause();
    await this.world.run(ABSENCE_MS);
    const isOutdated = this.isOutdated(seat);
    if (isOutdated && !isKilled) this.cluster.crashNode(seat, false);
    if (isOutdated || isKilled) this.cluster.startNode(seat);
    else seat.process?.resume();
  }

  /** Records that the partition cannot commit from now on, until the absent node has returned. */
  #expectOutage(): void {
    this.#expectStoreIn(ABSENCE_MS);
    if (ABSENCE_MS + RETURN_ROUND_TRIPS * this.cluster.roundTripMs < LEASE_OUTAGE_MS) return;
    this.world.schedule(null, LEASE_OUTAGE_MS, () => {
      this.#hasOutlastedLeases ||= !this.primary?.writable || writeProblemOf(this.cluster) !== null;
    });
  }

  /** Records when the absent node's store returns. That needs a commander, whose election may take several rounds. */
  #expectStoreIn(ms: number): void {
    if (this.map.store?.kind !== 'local') return;
    this.#storeReturnsAtMs = this.world.nowMs + ms;
    this.world.schedule(null, ms, () => {
      if (!commanderOf(this.cluster)) this.#expectStoreIn(ELECTION_POLL_MS);
    });
  }

  /**
   * Fails the run, unless the error only says that the data does not fit (memory-watch.ts), that the store is blocked,
   * or that a lease has expired in an outage that the layout cannot avoid.
   */
  protected onError(what: string, error: unknown): void {
    const code = error instanceof KeyvalError ? error.code : '';
    // A retry that is rejected after a failover leaves the outcome of the first attempt unknown.
    const last = code === 'KV_AMBIGUOUS' ? (error as KeyvalError).cause : error;
    const isFull = this.load.memory.excuses(last, this.#startMs);
    // A shared store stalls until the open transaction of a failed primary has timed out (S7, S12).
    const hasWaited = this.cluster.seats.some(({ store }) => this.world.nowMs - store.waitedAtMs < STALL_MS);
    const lackedStore = this.world.nowMs - this.#storeReturnsAtMs < STALL_MS;
    const isStalled = (hasWaited || lackedStore) && [error, last].some((one) => hasReason(one, 'store-stall'));
    const isExpired = this.#hasOutlastedLeases && code === 'KV_LOCK_LOST' && /lease expired/.test(String(error));
    if (isStalled || isExpired || isFull) this.counters.error(code);
    else this.world.fail(this.#rule, `${what}: ${code} ${String(error)}`);
  }

  /** Runs the simulation until `work` has ended. */
  protected async mustFinish(what: string, work: Promise<unknown>): Promise<void> {
    let hasEnded = false;
    void work
      .catch((error: unknown) => this.onError(what, error))
      .then(() => {
        hasEnded = true;
      });
    await this.runUntil(this.#rule, 3 * TIMEOUT_MS, () => (hasEnded ? null : `${what} has not ended`));
  }
}
