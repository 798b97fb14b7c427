/**
 * The base class and helpers for the simulated workloads that test "recipes": the client's higher-level primitives,
 * such as semaphores, elections and barriers.
 */

import type { PartitionState } from '../../../src/state/partition-state.ts';
import { chance, spread } from '../../../src/testing/cluster/swarm.ts';
import type { SideClient } from '../combined/side-client.ts';
import { type Ledger, type PartitionLedger, textAt } from '../coordination/ledger.ts';
import { RunPart } from '../scenario/run-part.ts';
import type { Workload } from '../scenario/workload.ts';

/** The key prefix for semaphores, elections and other recipes. The simulator's watches do not cover this prefix. */
export const PREFIX = 're/';

export abstract class Recipe extends RunPart {
  abstract readonly name: string;
  /** A key or hash tag in the partition that stores the primitive's state. */
  abstract readonly key: string;
  /**
   * The number of operations, such as acquiring a permit, that each simulated client runs concurrently. Each runs in
   * its own loop that calls `step`.
   */
  readonly loops: number = 1;
  protected readonly ledger: Ledger;

  constructor(load: Workload, ledger: Ledger) {
    super(load);
    this.ledger = ledger;
  }

  /** Describes leaked state, such as a permit that is still held after all calls have returned, or returns null. */
  get remainder(): string | null {
    return null;
  }

  /** Performs one operation, such as acquiring a permit. It may block during faults, but must return after they end. */
  abstract step(side: SideClient): Promise<void>;
  /**
   * Checks that the primitive under test, such as a semaphore, works again after the faults. If the returned promise
   * resolves with a KeyvalError, the simulator calls this method again.
   */
  abstract probe(side: SideClient, sides: readonly SideClient[]): Promise<unknown>;
  /** Called for each committed log entry in the partition of `key`. See `EntryListener`. */
  onEntry?(state: PartitionState, revision: bigint, isRestart: boolean): void;

  /** How often the partition of `key` has restarted. Each time it may have lost data. */
  protected get restarts(): number {
    return (this.ledger.partitions[this.load.names.partitionOf(this.key)] as PartitionLedger).restarts;
  }
}

/** Returns options that end a wait after a random time of up to `mostMs`, either with `waitMs` or with a signal. */
export function limitedWait(side: SideClient, mostMs: number): { waitMs: number } | { signal: AbortSignal } {
  const waitMs = Math.round(spread(side.random, 1, mostMs));
  return chance(side.random, 0.5) ? { waitMs } : { signal: abortAfter(side, waitMs) };
}

export function abortAfter(side: SideClient, ms: number): AbortSignal {
  const aborter = new AbortController();
  void side.sleep(ms).then(() => aborter.abort());
  return aborter.signal;
}

// Helpers with which the checks of semaphores, rate limits and other recipes observe a partition's log and keys.

/**
 * A callback for each committed log entry. `isRestart` is true if the partition has just started empty or was loaded
 * from the durable store, and so may have lost data.
 */
type EntryListener = (state: PartitionState, revision: bigint, isRestart: boolean) => void;

/** Calls `listener` once for each log entry of partition `id`, as soon as any replica has applied the entry. */
export function followPartition(ledger: Ledger, id: number, listener: EntryListener): void {
  const partition = ledger.partitions[id] as PartitionLedger;
  ledger.listeners.push({
    onEntry: (entryPartition, state) => {
      if (entryPartition !== id) return;
      const { revision, current } = partition;
      listener(state, revision, current.isRestart && current.revision === revision);
    },
  });
}

/** Returns the value of a key, or null if it does not exist. */
export function valueIn({ keys }: PartitionState, key: Uint8Array): string | null {
  const slot = keys.find(key, 0, key.length);
  return slot < 0 ? null : textAt(keys, slot);
}

/** Returns the value of `key` if the most recently applied log entry wrote that key, and otherwise null. */
export function writtenBy(state: PartitionState, key: Uint8Array): string | null {
  const { keys, appliedEpoch, appliedOperation } = state;
  const slot = keys.find(key, 0, key.length);
  const isWritten = slot >= 0 && keys.epoch(slot) === appliedEpoch && keys.operation(slot) === appliedOperation;
  return isWritten ? valueIn(state, key) : null;
}

export interface Grant {
  readonly token: bigint;
  readonly held: boolean;
}

/**
 * Checks mutual exclusion as the clients see it: two clients must never both believe that they hold the same resource
 * (L4).
 */
export class Holders {
  readonly #rule: string;
  /** For each resource, the client that has held it with the highest fencing token so far. */
  readonly #newest: Map<string, { readonly side: SideClient; readonly grant: Grant }> = new Map();

  constructor(rule: string) {
    this.#rule = rule;
  }

  /**
   * Checks that no other client holds `resource`. Call this when `side` receives a grant, and again before the release.
   * The second call covers a client that was paused while the resource passed to another client.
   */
  check(resource: string, side: SideClient, grant: Grant): void {
    const newest = this.#newest.get(resource);
    if (newest?.grant === grant || !grant.held) return;
    this.#newest.set(resource, { side, grant });
    if (newest === undefined) return;
    const { world } = side.load.cluster;
    const holds = `${side.name} holds ${resource} with the token ${grant.token}`;
    if (grant.token <= newest.grant.token)
      world.fail(this.#rule, `${holds}, after ${newest.side.name} held it with ${newest.grant.token}`);
    else if (newest.side.process.state === 'running' && newest.grant.held)
      world.fail(this.#rule, `${holds}, while ${newest.side.name} still holds it with ${newest.grant.token}`);
  }
}
