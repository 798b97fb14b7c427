/**
 * Checks the replicated state of one semaphore after each log entry (C24). Each acquire request must have a unique
 * label that ends with `/LIMIT`, where LIMIT is the maximum number of permits that its caller passed.
 */

import type { PartitionPrimary } from '../../../src/node/partition/partition-primary.ts';
import type { PartitionState } from '../../../src/state/partition-state.ts';
import { slotsOf } from '../../../src/testing/observers/replica-digest.ts';
import { formatRevision, formatValue, type Ledger, revisionOf } from '../coordination/ledger.ts';
import { RunPart } from '../scenario/run-part.ts';
import type { Workload } from '../scenario/workload.ts';
import { followPartition, writtenBy } from './recipe.ts';

interface Request {
  /**
   * Identifies a permit request by its caller-supplied label plus its number in the lock table. The label alone is not
   * unique, because a retry in a new session reuses it.
   */
  readonly id: string;
  readonly label: string;
  readonly count: number;
  readonly limit: number;
}

export interface Holder extends Request {
  readonly token: bigint;
  readonly slots: readonly number[];
  /**
   * True if the holder has lost the permit, but the permit stays unavailable until a safety delay (lock-delay) ends.
   */
  readonly isAbandoned: boolean;
}

interface Requests {
  readonly holders: readonly Holder[];
  readonly waiters: readonly Request[];
}

const NO_REQUESTS: Requests = { holders: [], waiters: [] };
const POLL_MS = 100;
/**
 * The run fails if, for more than this many consecutive polls, an idle primary leaves a request queued although the
 * semaphore has enough free permits for it.
 */
const IDLE_POLLS_MAX = 4;

export class PermitModel extends RunPart {
  readonly name: string;
  /** The key to which permit holders write their fencing token. A write must succeed only while the permit is held. */
  readonly fencedKey: string;
  /** Every committed grant of semaphore permits, keyed by its fencing token. */
  readonly grants: Map<bigint, Holder> = new Map();
  /** Called when a grant of permits is committed, which is before the client that requested them receives the reply. */
  onGrant: (holder: Holder) => void = () => undefined;
  readonly #partition: number;
  readonly #nameBytes: Uint8Array;
  readonly #fencedBytes: Uint8Array;
  #requests: Requests = NO_REQUESTS;
  #newestToken = 0n;

  /** `name` is the semaphore's key. It must contain a `{hash tag}`, so that `fencedKey` is in the same partition. */
  constructor(load: Workload, ledger: Ledger, name: string) {
    super(load);
    this.name = name;
    this.fencedKey = `${name}/fenced`;
    this.#partition = load.names.partitionOf(name);
    this.#nameBytes = Buffer.from(name);
    this.#fencedBytes = Buffer.from(this.fencedKey);
    followPartition(ledger, this.#partition, (state, revision, isRestart) => {
      if (isRestart) this.#requests = NO_REQUESTS;
      this.#onEntry(state, revision);
    });
  }

  /** Describes the semaphore's remaining holders and waiters, or is null if there are none. */
  get remainder(): string | null {
    return this.#requests === NO_REQUESTS ? null : `'${this.name}' still has ${formatValue(this.#requests)}`;
  }

  #onEntry(state: PartitionState, revision: bigint): void {
    const [before, after] = [this.#requests, this.#read(state)];
    this.#requests = after;
    const fail = (rule: string, text: string): void => {
      const change = `from ${formatValue(before)} to ${formatValue(after)}`;
      const where = `at ${formatRevision(revision)}, '${this.name}' went ${change}`;
      this.world.fail(`C24: ${rule}`, `${text}: ${where}`);
    };
    const written = writtenBy(state, this.#fencedBytes);
    if (written !== null && !before.holders.some(({ token, isAbandoned }) => `${token}` === written && !isAbandoned))
      fail('fence accepted', `a write fenced by the token ${formatRevision(BigInt(written))} took effect`);
    if (after === NO_REQUESTS) return;
    const slots = after.holders.flatMap((holder) => holder.slots);
    if (new Set(slots).size < slots.length || after.holders.some((holder) => holder.slots.length !== holder.count))
      fail('wrong slots', 'a permit has no slot of its own');
    for (const holder of after.holders) {
      const known = this.grants.get(holder.token);
      if (holder.slots.some((slot) => slot >= holder.limit) || (known === undefined && heldIn(after) > holder.limit))
        fail('too many permits', `the grant of ${holder.label} exceeds its limit`);
      if (known === undefined) this.#onGrant(holder, revision, fail);
      else if (known.id !== holder.id) fail('shared token', `${known.label} and ${holder.label} have the same token`);
      else if (`${known.slots}` !== `${holder.slots}`) fail('wrong slots', `the slots of ${holder.label} changed`);
    }
    if (!isInOrder(before, after)) fail('not FIFO', 'a request overtook an earlier one');
    const first = this.#fittingWaiterIn(after);
    if (first === null || first.id === this.#fittingWaiterIn(before)?.id) return;
    this.counters.count('permitFollowUps');
    this.#mustBeGranted(first, null, 0);
  }

  #onGrant(holder: Holder, revision: bigint, fail: (rule: string, text: string) => void): void {
    if (holder.token !== revision || holder.token <= this.#newestToken)
      fail('wrong token', `the token of ${holder.label} is not the revision of its grant, or does not increase`);
    this.#newestToken = holder.token;
    this.grants.set(holder.token, holder);
    this.onGrant(holder);
  }

  /**
   * Polls until `waiter`, a queued request for which the semaphore has enough free permits, is granted or leaves the
   * queue. The run fails after more than `IDLE_POLLS_MAX` polls. Faults can delay a grant indefinitely, so a poll
   * counts only if the primary is running, writable and idle. A stopping node leaves the grant to its successor.
   */
  #mustBeGranted(waiter: Request, idlePrimary: PartitionPrimary | null, idlePolls: number): void {
    const { world, seats } = this.cluster;
    world.schedule(null, POLL_MS, () => {
      if (this.#fittingWaiterIn(this.#requests)?.id !== waiter.id) return;
      const primary = seats
        .filter(({ node, process }) => process?.state === 'running' && !node?.context.stopping)
        .map(({ node }) => node?.context.primaries[this.#partition])
        .find((one) => one?.writable && one.applied === one.log.next && this.#hasWaiter(one.state, waiter));
      if (!primary) return this.#mustBeGranted(waiter, idlePrimary, idlePolls);
      const polls = primary === idlePrimary ? idlePolls + 1 : 1;
      if (polls <= IDLE_POLLS_MAX) return this.#mustBeGranted(waiter, primary, polls);
      world.fail('C24: waiter left waiting', `${waiter.label} fits, but ${this.remainder}`);
    });
  }

  #hasWaiter(state: PartitionState, { id }: Request): boolean {
    return this.#fittingWaiterIn(this.#read(state))?.id === id;
  }

  #fittingWaiterIn(requests: Requests): Request | null {
    const [first] = requests.waiters;
    return first !== undefined && heldIn(requests) + first.count <= first.limit ? first : null;
  }

  #read({ locks }: PartitionState): Requests {
    const lock = locks.find(this.#nameBytes, 0, this.#nameBytes.length);
    if (lock < 0) return NO_REQUESTS;
    const { requests } = locks;
    const describe = (request: number): Request => {
      const label = requests.label(request);
      return {
        id: `${label}#${request}`,
        label,
        count: requests.permits(request),
        limit: Number(label.split('/').at(-1)),
      };
    };
    const holders: Holder[] = [];
    for (let held = locks.firstGranted(lock); held >= 0; held = locks.grantedAfter(held)) {
      const token = revisionOf(requests.tokenEpoch(held), requests.tokenOperation(held));
      holders.push({ ...describe(held), token, slots: slotsOf(locks, held), isAbandoned: requests.isAbandoned(held) });
    }
    const waiters: Request[] = [];
    for (let waiter = locks.firstWaiter(lock); waiter >= 0; waiter = locks.waiterAfter(waiter))
      waiters.push(describe(waiter));
    return { holders, waiters };
  }
}

function heldIn({ holders }: Requests): number {
  return holders.reduce((held, { count }) => held + count, 0);
}

/**
 * Returns true if a log entry kept the semaphore's queue in FIFO order: the requests that it granted, followed by those
 * that still wait, must be in order of arrival.
 */
function isInOrder(before: Requests, after: Requests): boolean {
  const granted = after.holders.filter(({ id }) => !before.holders.some((holder) => holder.id === id));
  const arrivals = [...granted, ...after.waiters].map(({ id }) => {
    const index = before.waiters.findIndex((waiter) => waiter.id === id);
    return index < 0 ? before.waiters.length : index;
  });
  return arrivals.every((arrival, index) => arrival >= (arrivals[index - 1] ?? 0));
}
