/**
 * A mutable draft of the next cluster map, used while a single command is applied. `finish` turns the draft into an
 * immutable map, which shares its unchanged partitions with the previous map.
 */
import { haveSameItems } from '../base/arrays.ts';
import type { ClusterMap, MapMember, MapPartition, MapSettings } from './cluster-map.ts';
import { placeTargets, withTarget } from './placement.ts';
import { settle } from './settle.ts';
import { HEALING_VERSION } from './versions.ts';

export class MapDraft {
  readonly before: ClusterMap;
  settings: MapSettings;
  /** The version that the finished cluster map will have. */
  readonly version: number;
  readonly members: (MapMember | null)[];
  #partitions: readonly MapPartition[];
  /** See `ClusterMap.unplacedSince`. */
  unplacedSince: number;
  removed: ClusterMap['removed'];

  constructor(before: ClusterMap) {
    this.before = before;
    this.settings = before.settings;
    this.version = before.version + 1;
    this.members = [...before.members];
    this.#partitions = before.partitions;
    this.unplacedSince = before.unplacedSince;
    this.removed = before.removed;
  }

  /**
   * Replaces each partition with the result of `change`. Update `members` first, because partition changes depend on
   * the membership.
   */
  changePartitions(change: (partition: MapPartition, index: number) => MapPartition): void {
    this.#partitions = this.#partitions.map(change);
  }

  /** Returns the finished cluster map, or the original map object if nothing changed. */
  finish(): ClusterMap {
    if (!this.#hasSameDataMembers()) this.#onDataMembersChanged();
    const partitions = this.#partitions.map((partition, i) => {
      const settled = settle(partition, this);
      return settled === this.before.partitions[i] ? settled : { ...settled, version: this.version };
    });
    const isSame =
      this.settings === this.before.settings &&
      this.unplacedSince === this.before.unplacedSince &&
      haveSameItems(this.members, this.before.members) &&
      haveSameItems(partitions, this.before.partitions);
    if (isSame) return this.before;
    const { version, settings, members, unplacedSince, removed } = this;
    return { ...this.before, version, settings, members, partitions, unplacedSince, removed };
  }

  /**
   * Returns true if no data member was added, removed or replaced. Health changes are ignored because they do not
   * affect placement.
   */
  #hasSameDataMembers(): boolean {
    const isDataMember = (member: MapMember | null | undefined): boolean => member?.role === 'data';
    return this.members.every((member, slot) => {
      const before = this.before.members[slot];
      return isDataMember(member) === isDataMember(before) && (!isDataMember(member) || member?.id === before?.id);
    });
  }

  /**
   * Updates the replica assignments after the set of data members changed. Cluster versions 1 and 2 recompute the
   * placement immediately. Later versions only drop departed members and flag the map, and the commander proposes the
   * new placement.
   */
  #onDataMembersChanged(): void {
    if (this.settings.clusterVersion < HEALING_VERSION) {
      const targets = placeTargets(this);
      return this.changePartitions((partition, index) => withTarget(partition, targets[index] ?? []));
    }
    this.unplacedSince = this.version;
    const isThere = (slot: number): boolean => this.members[slot]?.role === 'data';
    this.changePartitions((partition) => withTarget(partition, partition.target.filter(isThere)));
  }
}
