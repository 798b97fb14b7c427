/**
 * Applies the cluster map commands that concern the durable store. If a command contains changes for several
 * partitions, each change is applied or ignored independently.
 */
import { compareRevisions, NO_REVISION, type Revision } from '../base/revision.ts';
import { type Applied, type ClusterMap, type MapPartition, NO_MEMBER } from './cluster-map.ts';
import { isUpDataMember, memberIn, minOf } from './electorate.ts';
import {
  ADOPTING_EPOCH,
  type AskLoadCommand,
  CHANGES_MAX,
  FORKS_MAX,
  type Fork,
  hasDurableDefaults,
  type InEpoch,
  isSameChoice,
  type Load,
  type StoreCommand,
  type StoredPartition,
  type UseStoreCommand,
} from './map-store.ts';
import { restarted } from './partition-changes.ts';
import { EPOCH_MAX } from './record-fields.ts';
import { settle } from './settle.ts';
import { ADOPTING_EPOCH_VERSION, FLOOR_TIME_VERSION } from './versions.ts';

/** The new state of one partition, or null if it is unchanged. */
type Changed = { readonly entry?: MapPartition; readonly stored?: StoredPartition } | null;

export function changeStore(clusterMap: ClusterMap, command: StoreCommand): Applied {
  switch (command.kind) {
    case 'use-store':
      return useStore(clusterMap, command);
    case 'durable-sets':
      return changeEach(clusterMap, command.changes, ({ version, members }, entry, stored) => {
        if (version !== stored.durableVersion) return null;
        const durable = new Set(members).size >= minOf(clusterMap, entry) ? members : stored.durable;
        return { stored: { ...stored, durable, durableVersion: clusterMap.version + 1 } };
      });
    case 'floors':
      return changeEach(clusterMap, command.changes, ({ floor }, _, stored) => {
        const higher = compareRevisions(floor, stored.floor) > 0 ? floor : stored.floor;
        // Replace the log time even with a lower value, because a previous primary's clock may have been ahead of the
        // current one's (R23).
        const isReplaced = clusterMap.settings.clusterVersion >= FLOOR_TIME_VERSION;
        const logMs = isReplaced ? floor.logMs : Math.max(floor.logMs, stored.floor.logMs);
        return { stored: { ...stored, floor: { ...higher, logMs } } };
      });
    case 'load':
      return changeEach(clusterMap, command.changes, (load, entry, stored) =>
        loaded(clusterMap, load, entry, stored, command.nowMs),
      );
    case 'give-up-load':
      return changeEach(clusterMap, command.changes, (_, entry) => {
        return entry.isr.length + entry.eligible.length === 1
          ? { entry: lost(clusterMap, entry, command.nowMs) }
          : null;
      });
    case 'ask-load':
      return changeEach(clusterMap, command.changes, ({ epoch }, entry, stored) => {
        const { acceptsLoss } = command;
        return entry.primary === NO_MEMBER ? { stored: { ...stored, askedAt: epoch, acceptsLoss } } : null;
      });
  }
}

/**
 * Builds the command for an operator's load request. It covers the partitions that have no primary and for which the
 * same request is not recorded yet.
 */
export function askLoadCommand({ partitions, store }: ClusterMap, acceptsLoss: boolean): AskLoadCommand {
  const changes = partitions.flatMap(({ primary, epoch }, partition) => {
    const stored = store?.partitions[partition];
    const isAsked = stored?.askedAt === epoch && stored.acceptsLoss === acceptsLoss;
    return primary === NO_MEMBER && !isAsked ? [{ partition, epoch }] : [];
  });
  return { kind: 'ask-load', changes: changes.slice(0, CHANGES_MAX), acceptsLoss };
}

function changeEach<T extends InEpoch>(
  clusterMap: ClusterMap,
  changes: readonly T[],
  change: (one: T, entry: MapPartition, stored: StoredPartition) => Changed,
): Applied {
  const { store } = clusterMap;
  if (store === undefined) return { clusterMap, refused: 'the cluster has no store; keyval status says why' };
  const version = clusterMap.version + 1;
  const partitions = [...clusterMap.partitions];
  const stored = [...store.partitions];
  let isChanged = false;
  for (const one of changes) {
    const entry = partitions[one.partition];
    const changed = entry?.epoch === one.epoch ? change(one, entry, stored[one.partition] as StoredPartition) : null;
    if (changed?.entry) partitions[one.partition] = { ...settle(changed.entry, clusterMap), version };
    if (changed?.stored) stored[one.partition] = changed.stored;
    isChanged ||= changed !== null;
  }
  if (!isChanged) return { clusterMap, refused: null };
  return { clusterMap: { ...clusterMap, version, partitions, store: { ...store, partitions: stored } }, refused: null };
}

/**
 * Returns the state of a partition that is loaded from the store (S17). The loaded data counts as the only log entry of
 * a new first epoch, and the primary serves in the epoch after it. The record of what was stored (`durable` and
 * `floor`) is retained to validate another copy if this load fails, unless an operator has accepted data loss.
 */
function loaded(
  clusterMap: ClusterMap,
  { slot, aboveEpoch, source }: Load,
  entry: MapPartition,
  stored: StoredPartition,
  nowMs: number,
): Changed {
  const firstEpoch = Math.max(entry.epoch, aboveEpoch) + 1;
  if (entry.primary !== NO_MEMBER || !isUpDataMember(clusterMap, slot) || firstEpoch >= EPOCH_MAX) return null;
  const next = { ...restarted(clusterMap, entry, slot, nowMs), firstEpoch, epoch: firstEpoch + 1 };
  const forks = withFork(stored, firstEpoch, source ?? NO_REVISION);
  if (stored.askedAt !== entry.epoch || !stored.acceptsLoss)
    return { entry: next, stored: { ...stored, source, forks } };
  const { epoch = firstEpoch, operation = 0, logMs = 0 } = source ?? {};
  return {
    entry: next,
    stored: { ...neverStored(clusterMap, epoch), floor: { epoch, operation, logMs }, source, forks },
  };
}

function withFork({ forks }: StoredPartition, firstEpoch: number, { epoch, operation }: Revision): Fork[] {
  return [...forks, { epoch, operation, firstEpoch }].slice(-FORKS_MAX);
}

/** Marks the partition as lost. No member has served it since it was last restarted, so no waiting period is added. */
function lost(clusterMap: ClusterMap, entry: MapPartition, sinceMs: number): MapPartition {
  const keepers = entry.isr.flatMap((slot) => memberIn(clusterMap, slot)?.address ?? []);
  return { ...entry, primary: NO_MEMBER, isr: [], eligible: [], lost: entry.lost ?? { sinceMs, keepers, waitMs: 0 } };
}

function neverStored({ version }: ClusterMap, epoch: number): StoredPartition {
  const floor = { epoch, operation: 0, logMs: 0 };
  return { durable: [], durableVersion: version + 1, floor, source: null, askedAt: 0, acceptsLoss: false, forks: [] };
}

/** Returns the cluster map with the stored copies of the partitions `ids` marked as obsolete after an empty restart (R9). */
export function withoutCopies(clusterMap: ClusterMap, ids: readonly number[]): ClusterMap {
  const { store } = clusterMap;
  if (store === undefined || ids.length === 0) return clusterMap;
  const partitions = store.partitions.slice();
  for (const partition of ids) {
    const { epoch } = clusterMap.partitions[partition] as MapPartition;
    const forks = withFork(partitions[partition] as StoredPartition, epoch, NO_REVISION);
    partitions[partition] = { ...neverStored(clusterMap, epoch), forks, durableVersion: clusterMap.version };
  }
  return { ...clusterMap, store: { ...store, partitions } };
}

function useStore(clusterMap: ClusterMap, { choice, adopts, onLoss, nowMs }: UseStoreCommand): Applied {
  const { store: before, ...rest } = clusterMap;
  if (isSameChoice(before, choice)) return { clusterMap, refused: null };
  const version = clusterMap.version + 1;
  if (before !== undefined && before.kind === choice?.kind) {
    if (choice.isFilling) return { clusterMap, refused: 'the cluster already has this store' };
    const settings = before.isFilling ? { ...rest.settings, onLoss } : rest.settings;
    const store = { ...choice, partitions: before.partitions };
    return { clusterMap: { ...rest, version, settings, store }, refused: null };
  }
  if (before !== undefined && clusterMap.partitions.some(({ primary }) => primary === NO_MEMBER)) {
    return { clusterMap, refused: 'some partitions still have to be loaded from the previous store' };
  }
  if (choice === null) return { clusterMap: { ...rest, version }, refused: null };
  // When switching or filling stores, mark each partition as stored, so that it does not restart empty just because the new store
  // has no copy yet (S14).
  const operation = before === undefined && !choice.isFilling ? 0 : 1;
  const isAdopted = adopts && before === undefined;
  const isMarked = isAdopted && rest.settings.clusterVersion >= ADOPTING_EPOCH_VERSION;
  // A store that the cluster left in a partition's last epoch lacks that epoch's later writes, and must not be loaded.
  const firstValidEpoch = ({ epoch, primary }: MapPartition): number =>
    primary === NO_MEMBER && hasDurableDefaults(rest.settings) ? epoch + 1 : epoch;
  const stored = rest.partitions.map((entry) => ({
    ...neverStored(clusterMap, entry.epoch),
    floor: { epoch: isMarked ? ADOPTING_EPOCH : firstValidEpoch(entry), operation, logMs: 0 },
  }));
  const store = { ...choice, partitions: stored };
  const partitions = rest.partitions.map((entry) =>
    isAdopted ? { ...lost(clusterMap, entry, nowMs), version } : entry,
  );
  return { clusterMap: { ...rest, version, settings: { ...rest.settings, onLoss }, partitions, store }, refused: null };
}
