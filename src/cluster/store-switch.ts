/**
 * The commander's policy for changing the cluster's store. It finds the store on which the data members agree (S25),
 * and takes the next step towards it, so that no write has to wait for a store that is still being filled (S40).
 */
import { DEFER_MS_DEFAULT, type StoreMerge } from '../base/merge-delay.ts';
import { type ClusterMap, type MapMember, type MapSettings, NO_MEMBER } from './cluster-map.ts';
import type { SettingsCommand } from './commands.ts';
import { dataMembers } from './electorate.ts';
import { hasDurableDefaults, type StoreChoice, type UseStoreCommand } from './map-store.ts';
import { isDrained } from './removals.ts';

/** A member's request for a store. It sends one if it wants another store than the cluster has, or is a standby (S27). */
export interface StoreOffer {
  readonly choice: StoreChoice | null;
  /**
   * True if the member's store holds data of another cluster, or if the cluster is new and the member was started with
   * `--store-adopt`.
   */
  readonly adopts: boolean;
  /** True if none of the member's replicas has a log entry yet. */
  readonly isUnused: boolean;
  /** True if the member has no `--store`. A null `choice` then does not request the removal of a store. */
  readonly isDefault?: boolean;
  /** True if the member has no `--store-mode`. */
  readonly hasDefaultMode?: boolean;
  /** True if the cluster may start to fill the member's store. A default store needs free space for that. */
  readonly canFill?: boolean;
  /** True if the cluster already uses the member's store, and that store has caught up. */
  readonly hasCaughtUp?: boolean;
  /** True if the member is loading a partition from the current store, or may still be chosen to load one. */
  readonly isLoading?: boolean;
  readonly isFailing?: boolean;
  /** The member's `--store-merge`. */
  readonly storeMergeMs?: StoreMerge;
}

/** The next change of the store, and the offers that lead to it. */
export interface StoreStep {
  readonly choice: StoreChoice | null;
  readonly offers: readonly StoreOffer[];
}

/**
 * Returns the next change of the cluster's store, `catching-up` if the members agree and their stores will soon be
 * ready for it, or null if there is none for now.
 */
export function nextStoreStep(
  clusterMap: ClusterMap,
  offerOf: (member: MapMember) => StoreOffer | undefined,
): StoreStep | 'catching-up' | null {
  const { store, settings, partitions } = clusterMap;
  // A member that is down counts until other members have taken over its partitions.
  const members = dataMembers(clusterMap).filter(
    ({ health, slot }) => health !== 'down' || !isDrained(clusterMap, slot),
  );
  const offers = members.flatMap((member) => offerOf(member) ?? []);
  // A primary whose store is replaced during its load would start the partition empty.
  const awaitsLoads = offers.some(({ isLoading }) => isLoading);
  if (store?.isFilling && offers.some(({ choice }) => choice === null))
    return awaitsLoads ? null : { choice: null, offers };
  const hasPrimaries = partitions.every(({ primary }) => primary !== NO_MEMBER);
  const isUnused = offers.every((one) => one.isUnused);
  const isNew = store === undefined && isUnused && settings.isBornDurable === true;
  // The default store does not make a new cluster wait for an initial member that has failed.
  const ignoresDown = isNew && hasPrimaries && offers.every(({ isDefault, adopts }) => isDefault && !adopts);
  if (members.some((member) => offerOf(member) === undefined && !(ignoresDown && member.health === 'down')))
    return null;
  const choice = agreedChoice(offers, store);
  if (choice === undefined) return null;
  if (awaitsLoads && choice?.kind !== store?.kind) return 'catching-up';
  if (choice === null || isNew || !hasDurableDefaults(settings)) return { choice, offers };
  if (choice.kind === store?.kind) {
    const mayNeedToWait = choice.mode === 'through' || store.isFilling;
    if (!mayNeedToWait || (hasPrimaries && offers.every(({ hasCaughtUp }) => hasCaughtUp))) return { choice, offers };
    return offers.some(({ isFailing }) => isFailing) ? null : 'catching-up';
  }
  const defaults = offers.filter(({ isDefault }) => isDefault);
  if (!defaults.every(({ canFill }) => canFill)) return null;
  if (isUnused) return { choice, offers };
  return { choice: { kind: choice.kind, mode: 'behind', ...(defaults.length > 0 && { isFilling: true }) }, offers };
}

/**
 * Returns the store that all offers request, or undefined if they differ. A member without `--store-mode` accepts the
 * mode of the others for a new store, but never helps to change the mode of the current one.
 */
function agreedChoice(offers: readonly StoreOffer[], current: StoreChoice | undefined): StoreChoice | null | undefined {
  const kinds = new Set(offers.map(({ choice }) => choice?.kind));
  const [kind] = kinds;
  if (kinds.size !== 1) return undefined;
  if (kind === undefined) return offers.some(({ isDefault }) => isDefault) ? undefined : null;
  const explicit = offers.filter(({ hasDefaultMode }) => !hasDefaultMode);
  const deciding = explicit.length === 0 || (kind === current?.kind && !current.isFilling) ? offers : explicit;
  const [mode, ...others] = new Set(deciding.map(({ choice }) => choice?.mode));
  return mode === undefined || others.length > 0 ? undefined : { kind, mode };
}

/**
 * Returns the command for a step. `onLoss` is the commander's own `--on-loss`. Without it, the setting is retained,
 * except that `empty` becomes `auto` once the cluster's first store is complete, because `empty` would discard its keys.
 */
export function useStoreCommand(
  { settings, store }: ClusterMap,
  { choice, offers }: StoreStep,
  onLoss: MapSettings['onLoss'] | null,
  nowMs: number,
): UseStoreCommand {
  const isFirst = (store === undefined || store.isFilling) && !choice?.isFilling;
  const retained = isFirst && settings.onLoss === 'empty' ? 'auto' : settings.onLoss;
  return { kind: 'use-store', choice, adopts: offers.some(({ adopts }) => adopts), onLoss: onLoss ?? retained, nowMs };
}

/**
 * Returns the command that sets `store-merge` for a cluster that starts to use SQLite: the members' option, or `size`
 * for the default store. Returns null if there is nothing to change, or if an operator has chosen the setting.
 */
export function storeMergeCommand(
  { settings, store }: ClusterMap,
  { choice, offers }: StoreStep,
): SettingsCommand | null {
  const { storeMergeMs: current = 0, isBornDurable } = settings;
  // The releases before 0.2.0 left the setting at 0.
  const isChosen = current !== DEFER_MS_DEFAULT && (current !== 0 || isBornDurable);
  if (choice?.kind !== 'local' || store?.kind === 'local' || isChosen) return null;
  const [storeMergeMs = offers.every(({ isDefault }) => isDefault) ? 'size' : current] = offers.flatMap(
    (one) => one.storeMergeMs ?? [],
  );
  return storeMergeMs === current ? null : { kind: 'settings', min: null, onLoss: null, primaries: null, storeMergeMs };
}
