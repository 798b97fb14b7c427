/**
 * Records every committed state of the keys on which transactions and watches are tested. It compares a partition's
 * keys before and after each log entry, so it does not depend on the change notifications that are under test.
 */

import type { Node } from '../../../src/node/node.ts';
import { EntryKind } from '../../../src/replication/entry-kind.ts';
import type { PartitionState } from '../../../src/state/partition-state.ts';
import { onNewState } from '../../../src/testing/observers/newest-state.ts';
import type { KeyNames } from '../scenario/key-names.ts';
import { ALL_KEYS } from './keys.ts';

const CAUSES: Readonly<Record<number, Version['cause']>> = {
  [EntryKind.expireKey]: 'expire',
  [EntryKind.evictKey]: 'evict',
};

export interface Value {
  readonly text: string;
  readonly revision: bigint;
  readonly isEphemeral: boolean;
}

export type Keys = ReadonlyMap<string, Value>;

/** One committed state of a partition's keys. It is valid from its revision until the keys next change. */
export interface Version {
  readonly revision: bigint;
  readonly keys: Keys;
  /** The keys that changed since the partition's previous recorded state. Empty if the partition has restarted. */
  readonly changed: readonly string[];
  /** True if the partition restarted empty or from the durable store, so that earlier data may have been lost. */
  readonly isRestart: boolean;
  /** The cause that watches must report if the cluster itself removed a key. */
  readonly cause?: 'expire' | 'evict' | undefined;
}

export interface LedgerListener {
  /** Called each time that a new state of a partition's keys is recorded. */
  onVersion?(partition: number, version: Version, previous: Version): void;
  /**
   * Called once per log entry, when the first of the partition's replicas applies it. If the entry changed any keys,
   * `onVersion` is called before this.
   */
  onEntry?(partition: number, state: PartitionState): void;
}

const decoder = new TextDecoder();
const encoder = new TextEncoder();

export class PartitionLedger {
  readonly id: number;
  readonly versions: Version[] = [{ revision: 0n, keys: new Map(), changed: [], isRestart: true }];
  /** The revision of the last committed log entry, even if that entry changed no key. */
  revision = 0n;
  readonly #keys: readonly (readonly [string, Uint8Array])[];

  constructor(id: number, keys: readonly string[]) {
    this.id = id;
    this.#keys = keys.map((key) => [key, encoder.encode(key)]);
  }

  /** The index in `versions` of the most recent committed state of the partition's keys. */
  get index(): number {
    return this.versions.length - 1;
  }

  get current(): Version {
    return this.versions.at(-1) as Version;
  }

  /** How often the partition has started empty or was loaded from the durable store. Each time it may have lost data. */
  get restarts(): number {
    return this.versions.filter(({ isRestart }) => isRestart).length;
  }

  /** Returns the index in `versions` of the state that the partition's keys had at `revision`. */
  indexAt(revision: bigint): number {
    return this.versions.findLastIndex((version) => version.revision <= revision);
  }

  /** Returns the index of the first state in `versions`, at or after index `from`, that satisfies `test`, or -1. */
  find(from: number, test: (version: Version) => boolean): number {
    for (let index = from; index < this.versions.length; index += 1)
      if (test(this.versions[index] as Version)) return index;
    return -1;
  }

  /** Reads the tracked keys from a replica's state. If none has changed, returns the previously recorded map. */
  read({ keys: table }: PartitionState, isRestart: boolean): Keys {
    const known: Keys = isRestart ? new Map() : this.current.keys;
    let keys: Map<string, Value> | null = null;
    for (const [key, bytes] of this.#keys) {
      const slot = table.find(bytes, 0, bytes.length);
      const revision = slot < 0 ? undefined : revisionOf(table.epoch(slot), table.operation(slot));
      if (revision === known.get(key)?.revision) continue;
      keys ??= new Map(known);
      if (revision === undefined) keys.delete(key);
      else keys.set(key, { text: textAt(table, slot), revision, isEphemeral: table.isEphemeral(slot) });
    }
    return keys ?? known;
  }
}

export class Ledger {
  readonly partitions: readonly PartitionLedger[];
  readonly listeners: LedgerListener[] = [];
  readonly #byKey: Map<string, PartitionLedger> = new Map();

  constructor(names: KeyNames, partitions: number) {
    this.partitions = Array.from({ length: partitions }, (_, id) => {
      const keys = ALL_KEYS.filter((key) => names.partitionOf(key) === id);
      const partition = new PartitionLedger(id, keys);
      for (const key of keys) this.#byKey.set(key, partition);
      return partition;
    });
  }

  /** Returns the recorded history of the partition that contains `key`, which must be in `ALL_KEYS`. */
  of(key: string): PartitionLedger {
    return this.#byKey.get(key) as PartitionLedger;
  }

  /** Returns, for each partition, the current position in its recorded history of committed states. */
  indexes(): number[] {
    return this.partitions.map(({ index }) => index);
  }

  started(node: Node): void {
    onNewState(node, (state, id) => {
      const partition = this.partitions[id] as PartitionLedger;
      const restoredAt = state.restoredAt.bind(state);
      state.restoredAt = (epoch, operation, timeMs): void => {
        restoredAt(epoch, operation, timeMs);
        // A partition that is loaded from the durable store starts at operation 1 of a new epoch (leadership term). If
        // that revision is newer than all recorded ones, record a restart (S17).
        if (operation === 1 && appliedOf(state) > partition.revision) this.#record(partition, state, true);
      };
      const apply = state.apply.bind(state);
      state.apply = (log, position): void => {
        const before = appliedOf(state);
        apply(log, position);
        // Ignore entries that are already recorded. Also ignore a node that is shutting down, because it applies even
        // uncommitted entries in order to save them in a local file (S31).
        if (node.dataPlane.durability.orderlyStop.isFinishing || appliedOf(state) <= partition.revision) return;
        const isRestart = before === 0n || before !== partition.revision;
        this.#record(partition, state, isRestart, CAUSES[log.kind(position)]);
      };
    });
  }

  #record(partition: PartitionLedger, state: PartitionState, isRestart: boolean, cause?: Version['cause']): void {
    const previous = partition.current;
    const keys = partition.read(state, isRestart);
    partition.revision = appliedOf(state);
    if (keys !== previous.keys) {
      const changed = isRestart ? [] : ALL_KEYS.filter((key) => keys.get(key) !== previous.keys.get(key));
      const version = { revision: partition.revision, keys, changed, isRestart, cause };
      partition.versions.push(version);
      for (const listener of this.listeners) listener.onVersion?.(partition.id, version, previous);
    }
    for (const listener of this.listeners) listener.onEntry?.(partition.id, state);
  }
}

export function textAt(keys: PartitionState['keys'], slot: number): string {
  const start = keys.valueOffset(slot);
  return decoder.decode(keys.valueChunk(slot).subarray(start, start + keys.valueLength(slot)));
}

export function revisionOf(epoch: number, operation: number): bigint {
  return (BigInt(epoch) << 32n) | BigInt(operation >>> 0);
}

function appliedOf({ appliedEpoch, appliedOperation }: PartitionState): bigint {
  return revisionOf(appliedEpoch, appliedOperation);
}

export function formatRevision(revision: bigint): string {
  return `${revision >> 32n}/${BigInt.asUintN(32, revision)}`;
}

/** Formats a value for a failure message. */
export function formatValue(value: unknown): string {
  return JSON.stringify(value, (_, part: unknown) => {
    if (typeof part === 'bigint') return formatRevision(part);
    if (part instanceof Uint8Array) return undefined;
    if (part instanceof Map) return Object.fromEntries(part);
    return typeof part === 'string' ? part.slice(0, 40) : part;
  });
}
