/**
 * The next cluster map while one command on a member is applied: changed in place here and nowhere else, then finished into a
 * value. Partitions that do not change are shared with the cluster map before.
 */
import { HEALING_VERSION } from '../base/versions.ts';
import type { ClusterMap, MapMember, MapPartition, MapSettings } from './cluster-map.ts';
import { settle } from './settle.ts';
import { placeTargets, withTarget } from './targets.ts';

export class MapDraft {
  readonly before: ClusterMap;
  settings: MapSettings;
  /** Of the cluster map that this becomes. */
  readonly version: number;
  readonly members: (MapMember | null)[];
  #partitions: readonly MapPartition[];
  /** As in the cluster map. */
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

  /** Members first, then partitions: what becomes of these depends on who is there. */
  changePartitions(change: (partition: MapPartition, index: number) => MapPartition): void {
    this.#partitions = this.#partitions.map(change);
  }

  /** The very cluster map before, if nothing was changed. */
  finish(): ClusterMap {
    if (!this.#hasSameKeepers()) this.#keepersChanged();
    const partitions = this.#partitions.map((partition, i) => {
      const settled = settle(partition, this);
      return settled === this.before.partitions[i] ? settled : { ...settled, version: this.version };
    });
    const isSame =
      this.settings === this.before.settings &&
      this.unplacedSince === this.before.unplacedSince &&
      isShared(this.members, this.before.members) &&
      isShared(partitions, this.before.partitions);
    if (isSame) return this.before;
    const { version, settings, members, unplacedSince, removed } = this;
    return { ...this.before, version, settings, members, partitions, unplacedSince, removed };
  }

  /** Who comes and who goes for good changes the placement; who is only silent does not. */
  #hasSameKeepers(): boolean {
    const isKeeper = (member: MapMember | null | undefined): boolean => member?.role === 'data';
    return this.members.every((member, slot) => {
      const before = this.before.members[slot];
      return isKeeper(member) === isKeeper(before) && (!isKeeper(member) || member?.id === before?.id);
    });
  }

  /** Versions 1 and 2 place at once; since then it is for the commander to say what lies where. */
  #keepersChanged(): void {
    if (this.settings.clusterVersion < HEALING_VERSION) {
      const targets = placeTargets(this);
      return this.changePartitions((partition, index) => withTarget(partition, targets[index] ?? []));
    }
    this.unplacedSince = this.version;
    const isThere = (slot: number): boolean => this.members[slot]?.role === 'data';
    this.changePartitions((partition) => withTarget(partition, partition.target.filter(isThere)));
  }
}

function isShared<T>(one: readonly T[], other: readonly T[]): boolean {
  return one.length === other.length && one.every((item, i) => item === other[i]);
}
