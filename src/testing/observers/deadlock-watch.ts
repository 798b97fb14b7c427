/**
 * Verifies the cluster's deadlock detector during a simulation (L10). It checks two properties:
 *
 *   - Every reported deadlock is real: the cycle existed in the committed lock state when the detector's
 *     confirmation round started.
 *   - While no fault is active, every deadlock is resolved within two detection periods plus a margin.
 *
 * This file deliberately has its own simple implementation of the wait-for graph, independent of the detector's.
 */
import { isCompatible } from '../../base/lock-mode.ts';
import type { Node } from '../../node/node.ts';
import type { PartitionState } from '../../state/partition-state.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { Counters } from '../world/counters.ts';
import { newestStateOf } from './newest-state.ts';

const NONE = -1;
const CHECK_INTERVAL_MS = 250;
/**
 * The extra time allowed for detecting a deadlock. A detection round with a missing reply takes a second, and leases
 * and connections may need to recover first.
 */
const SLACK_MS = 4000;
const OWNER_DIGITS = 16;

interface Holder {
  readonly request: number;
  readonly owner: string;
  readonly mode: number;
}

/** A queued lock request or conversion, as recorded in a partition's state. */
interface Wait {
  readonly name: string;
  readonly owner: string;
  readonly mode: number;
  readonly holders: readonly Holder[];
  /** The requests that are queued ahead of this one for the same lock. */
  readonly ahead: readonly Wait[];
  readonly request: number;
  readonly partition: number;
}

export class DeadlockWatch {
  readonly #cluster: SimCluster;
  readonly #counters: Counters;
  /** For each node, a snapshot of all queued lock requests at the start of the node's current confirmation round. */
  readonly #seen: WeakMap<Node, ReadonlyMap<string, Wait>> = new WeakMap();
  /** The time at which each current wait cycle was first observed. */
  #since: Map<string, number> = new Map();
  #isHealed = false;
  #nextCheckMs = 0;

  constructor(cluster: SimCluster, counters: Counters) {
    this.#cluster = cluster;
    this.#counters = counters;
  }

  started(node: Node): void {
    const { deadlocks } = node.dataPlane;
    const { rounds } = deadlocks;
    rounds.onConfirming = (): void => void this.#seen.set(node, this.#waits());
    const tick = rounds.tick.bind(rounds);
    let counted = 0;
    rounds.tick = (): void => {
      tick();
      this.#counters.count('deadlocksDropped', rounds.dropped - counted);
      counted = rounds.dropped;
    };
    const condemn = deadlocks.condemn.bind(deadlocks);
    deadlocks.condemn = (deadlock, by, round): void => {
      const names = deadlock.map(
        ({ lock, wait }) => `${lock.partition} ${wait.epoch} ${wait.operation} ${wait.sequence}`,
      );
      this.#checkIsCycle(node, names);
      condemn(deadlock, by, round);
    };
    const end = deadlocks.end.bind(deadlocks);
    deadlocks.end = (condemned): void => {
      const { ended } = deadlocks;
      end(condemned);
      this.#counters.count('deadlocksResolved', deadlocks.ended - ended);
    };
  }

  #checkIsCycle(node: Node, names: readonly string[]): void {
    const seen = this.#seen.get(node) ?? new Map<string, Wait>();
    names.forEach((name, index) => {
      const wait = seen.get(name);
      const next = seen.get(names[(index + 1) % names.length] as string);
      if (wait !== undefined && next !== undefined && isBlockedBy(wait, next)) return;
      const text = `${node.address}: the reported deadlock ${names.join(' → ')} is not a cycle: request ${name} is not blocked by the next request`;
      this.#cluster.world.fail('L10', text);
    });
  }

  // ---- checking that deadlocks are resolved in time

  healed(): void {
    this.#isHealed = true;
    this.#since.clear();
  }

  unhealed(): void {
    this.#isHealed = false;
  }

  stepped(): void {
    const { nowMs } = this.#cluster.world;
    if (!this.#isHealed || nowMs < this.#nextCheckMs) return;
    this.#nextCheckMs = nowMs + CHECK_INTERVAL_MS;
    const { deadlockPeriodMs, deadlockAfterMs } = this.#cluster.settings.clusterMap;
    const limitMs = 2 * deadlockPeriodMs + deadlockAfterMs + SLACK_MS;
    const since: Map<string, number> = new Map();
    for (const cycle of this.#findCycles()) {
      const name = cycle.join(' → ');
      since.set(name, this.#since.get(name) ?? nowMs);
      if (nowMs - (since.get(name) as number) > limitMs)
        this.#cluster.world.fail('L10', `a deadlock was not detected within ${limitMs} ms: ${name}`);
    }
    this.#since = since;
  }

  /**
   * Returns the shortest wait cycle through each queued lock request that is in one. Only requests whose clients are
   * still connected are considered.
   */
  #findCycles(): string[][] {
    const waits = [...this.#waits().values()].filter((wait) => wait.owner !== '' && this.#isReportable(wait));
    return waits.map((wait) => findCycleThrough(wait, waits)).filter((cycle) => cycle !== null);
  }

  #isReportable({ partition, request }: Wait): boolean {
    const primaries = this.#cluster.seats.map(({ node }) => node?.context.primaries[partition]);
    return primaries.find((primary) => primary?.serving)?.locks.waits.isConnected(request) ?? false;
  }

  // ---- reading the lock state

  #waits(): Map<string, Wait> {
    const waits: Map<string, Wait> = new Map();
    for (let partition = 0; partition < this.#cluster.settings.partitions; partition += 1) {
      const state = newestStateOf(this.#cluster, partition);
      if (state === null) continue;
      for (const wait of waitsIn(state, partition)) waits.set(wait.name, wait);
    }
    return waits;
  }
}

function waitsIn({ locks, attachments }: PartitionState, partition: number): Wait[] {
  const { requests } = locks;
  const ownerOf = (request: number): string => {
    const session = attachments.atSlot(requests.attachment(request))?.session ?? '';
    const flow = requests.flow(request) >>> 1;
    return flow === 0 || session === '' ? '' : `${session.slice(0, OWNER_DIGITS)} ${flow}`;
  };
  const waits: Wait[] = [];
  for (let slot = locks.next(0); slot >= 0; slot = locks.next(slot + 1)) {
    const holders: Holder[] = [];
    for (let held = locks.firstGranted(slot); held !== NONE; held = locks.grantedAfter(held))
      holders.push({ request: held, owner: ownerOf(held), mode: requests.mode(held) });
    const queue: Wait[] = [];
    const add = (request: number): void => {
      const attachment = attachments.atSlot(requests.attachment(request));
      const name = `${partition} ${attachment?.epoch} ${attachment?.operation} ${locks.waitSequence(request)}`;
      const conversion = locks.conversionOf(request);
      const holds = conversion !== undefined || (requests.flow(request) & 1) !== 0;
      const owner = holds ? ownerOf(request) : '';
      const mode = locks.wantedMode(request);
      queue.push({ name, owner, mode, holders, ahead: [...queue], request, partition });
    };
    for (let wait = locks.firstConverting(slot); wait !== NONE; wait = locks.convertingAfter(wait)) add(wait);
    for (let wait = locks.firstWaiter(slot); wait !== NONE; wait = locks.waiterAfter(wait)) add(wait);
    for (const wait of queue) waits.push(wait);
  }
  return waits;
}

/**
 * Returns true if the request `wait` is queued behind `other` or is blocked by a lock that the owner of `other` holds.
 */
function isBlockedBy(wait: Wait, other: Wait): boolean {
  if (wait.ahead.some(({ name }) => name === other.name)) return true;
  return [wait, ...wait.ahead].some(({ holders, request, mode }) =>
    holders.some(
      (holder) => holder.request !== request && holder.owner === other.owner && !isCompatible(mode, holder.mode),
    ),
  );
}

function findCycleThrough(wait: Wait, waits: readonly Wait[]): string[] | null {
  const from: Map<Wait, Wait> = new Map();
  const reached = [wait];
  for (const one of reached) {
    for (const next of waits) {
      if (from.has(next) || !isBlockedBy(one, next)) continue;
      from.set(next, one);
      reached.push(next);
      if (next !== wait) continue;
      const cycle = [wait.name];
      for (let before = from.get(wait) as Wait; before !== wait; before = from.get(before) as Wait)
        cycle.unshift(before.name);
      return [wait.name, ...cycle.slice(0, -1)];
    }
  }
  return null;
}
