/**
 * An abstract model of replication. Every node has a log per partition and a possibly outdated view of the cluster map.
 * Primaries append, replicate and commit according to R2, R5, R7 and R19, based on their own views, while a commander
 * issues random commands. The model records every committed entry, so that tests can check which nodes still store it.
 */
import { type ClusterMap, type MapPartition, NO_MEMBER } from '../../../src/cluster/cluster-map.ts';
import type { Command } from '../../../src/cluster/commands.ts';
import { electorateOf, isAlive, learnersOf, minOf } from '../../../src/cluster/electorate.ts';
import { applyCommand } from '../../../src/cluster/reducer.ts';
import { incarnationOf, join, NOW_MS } from './cluster-maps.ts';

export interface Replica {
  log: string[];
  /** The first epoch of the log's history (R9). */
  era: number;
  seenEpoch: number;
  /**
   * For a primary: the index of its epoch's barrier, and the log length of each incarnation that it has replicated to.
   */
  primaryEpoch: { readonly epoch: number; readonly barrier: number; readonly held: Map<string, number> } | null;
  /**
   * For a primary: the incarnations that it has proposed for the in-sync set, until the partition's version changes.
   */
  proposed: { readonly version: number; readonly incarnations: Set<string> } | null;
}

export class ModelNode {
  readonly id: number;
  incarnations = 0;
  /** The last cluster map that the node has applied, or null if this incarnation has not joined. */
  view: ClusterMap | null = null;
  replicas: Replica[] = [];

  constructor(id: number, partitions: number) {
    this.id = id;
    this.#empty(partitions);
  }

  get incarnation(): string {
    return incarnationOf(this.id, this.incarnations);
  }

  crash(): void {
    this.incarnations++;
    this.view = null;
    this.#empty(this.replicas.length);
  }

  #empty(partitions: number): void {
    this.replicas = Array.from({ length: partitions }, () => ({
      log: [],
      era: 0,
      seenEpoch: 0,
      primaryEpoch: null,
      proposed: null,
    }));
  }
}

export class Model {
  readonly clusterMaps: ClusterMap[];
  readonly nodes: ModelNode[];
  readonly pending: Command[] = [];
  /** The committed entries of each partition since it was created or restarted empty. */
  readonly committed: string[][];
  entries = 0;
  committedEver = 0;

  constructor(clusterMap: ClusterMap, nodes: number) {
    this.clusterMaps = [clusterMap];
    this.committed = clusterMap.partitions.map(() => []);
    this.nodes = Array.from({ length: nodes }, (_, i) => new ModelNode(i + 1, clusterMap.partitions.length));
    for (const node of this.nodes) this.catchUp(node, 1);
  }

  get clusterMap(): ClusterMap {
    return this.clusterMaps.at(-1) as ClusterMap;
  }

  nodeOf(incarnation: string | undefined): ModelNode | null {
    return this.nodes.find((node) => node.incarnation === incarnation) ?? null;
  }

  /**
   * Applies up to `steps` further cluster maps. A new incarnation starts with the newest map, if that names it (R3).
   */
  catchUp(node: ModelNode, steps: number): void {
    if (node.view === null) {
      const isNamed = this.clusterMap.members.some((member) => member?.incarnation === node.incarnation);
      if (isNamed) this.#apply(node, this.clusterMap);
      return;
    }
    const at = this.clusterMaps.indexOf(node.view);
    for (const clusterMap of this.clusterMaps.slice(at + 1, at + 1 + steps)) this.#apply(node, clusterMap);
  }

  #apply(node: ModelNode, clusterMap: ClusterMap): void {
    node.view = clusterMap;
    for (const [index, partition] of clusterMap.partitions.entries()) {
      const replica = node.replicas[index] as Replica;
      replica.seenEpoch = Math.max(replica.seenEpoch, partition.epoch);
      this.#beginAnew(replica, partition.firstEpoch);
      if (replica.proposed !== null && partition.version > replica.proposed.version) replica.proposed = null;
      if (!this.#isPrimary(node, partition)) replica.primaryEpoch = null;
      else if (replica.primaryEpoch?.epoch !== partition.epoch) {
        replica.primaryEpoch = { epoch: partition.epoch, barrier: replica.log.length, held: new Map() };
        replica.proposed = null;
        replica.log.push(`${partition.epoch}.barrier`);
      }
    }
  }

  #beginAnew(replica: Replica, firstEpoch: number): void {
    if (firstEpoch > replica.era) Object.assign(replica, { log: [], era: firstEpoch });
  }

  #isPrimary(node: ModelNode, partition: MapPartition): boolean {
    const member = node.view?.members[partition.primary] ?? null;
    return member !== null && member.incarnation === node.incarnation;
  }

  /** Returns the node's view, partition and replica if it believes that it is the primary, and otherwise null. */
  primaryEpoch(
    node: ModelNode,
    index: number,
  ): { readonly view: ClusterMap; readonly partition: MapPartition; readonly replica: Replica } | null {
    const partition = node.view?.partitions[index];
    const replica = node.replicas[index] as Replica;
    return node.view !== null && partition !== undefined && replica.primaryEpoch !== null
      ? { view: node.view, partition, replica }
      : null;
  }

  /** Appends an entry, unless fewer than min replicas are in sync (R7). */
  append(node: ModelNode, index: number): void {
    const primaryEpoch = this.primaryEpoch(node, index);
    if (primaryEpoch === null || primaryEpoch.partition.isr.length < minOf(primaryEpoch.view, primaryEpoch.partition))
      return;
    primaryEpoch.replica.log.push(`${primaryEpoch.partition.epoch}.${this.entries++}`);
  }

  /** R2, R6, R15: sends up to `count` entries to another member, which truncates its conflicting entries. */
  replicate(node: ModelNode, index: number, slot: number, count: number): void {
    const primaryEpoch = this.primaryEpoch(node, index);
    if (primaryEpoch === null) return;
    const { view, partition, replica } = primaryEpoch;
    const receiver = this.nodeOf(view.members[slot]?.incarnation);
    if (receiver === null || receiver === node || receiver.view === null) return;
    const copy = receiver.replicas[index] as Replica;
    if (copy.seenEpoch > partition.epoch) return;
    copy.seenEpoch = partition.epoch;
    copy.primaryEpoch = null;
    this.#beginAnew(copy, replica.era);
    const differs = copy.log.findIndex((entry, at) => entry !== replica.log[at]);
    if (differs !== -1) copy.log.length = differs;
    copy.log.push(...replica.log.slice(copy.log.length, copy.log.length + count));
    replica.primaryEpoch?.held.set(receiver.incarnation, copy.log.length);
  }

  /** R5: commits the acknowledged entries. Returns a description of a conflict with earlier commits, or null. */
  commit(node: ModelNode, index: number): string | null {
    const primaryEpoch = this.primaryEpoch(node, index);
    if (primaryEpoch === null) return null;
    const { view, partition, replica } = primaryEpoch;
    if (partition.isr.length < minOf(view, partition)) return null;
    const incarnations = partition.isr
      .map((slot) => view.members[slot]?.incarnation ?? '')
      .filter((incarnation) => incarnation !== node.incarnation);
    const needed = [...incarnations, ...(replica.proposed?.incarnations ?? [])];
    const length = Math.min(
      replica.log.length,
      ...needed.map((incarnation) => replica.primaryEpoch?.held.get(incarnation) ?? 0),
    );
    const newest = this.clusterMap.partitions[index] as MapPartition;
    if (replica.era !== newest.firstEpoch || newest.lost !== null) return null;
    const before = this.committed[index] as string[];
    const both = Math.min(length, before.length);
    for (let at = 0; at < both; at++) {
      if (before[at] !== replica.log[at]) return `${before[at]} was committed, and now ${replica.log[at]} in its place`;
    }
    if (length > before.length) {
      this.committedEver += length - before.length;
      this.committed[index] = replica.log.slice(0, length);
    }
    return null;
  }

  /** R19: proposes the learners that have this epoch's barrier, and so every earlier commit, for the in-sync set. */
  proposeGrowth(node: ModelNode, index: number): void {
    const primaryEpoch = this.primaryEpoch(node, index);
    if (primaryEpoch?.replica.primaryEpoch == null) return;
    const { view, partition, replica } = primaryEpoch;
    const { barrier, held } = primaryEpoch.replica.primaryEpoch;
    const members = learnersOf(view, partition)
      .map((slot) => ({ slot, incarnation: view.members[slot]?.incarnation ?? '' }))
      .filter(
        ({ incarnation }) =>
          (held.get(incarnation) ?? 0) >= Math.max(barrier + 1, this.#knownCommit(primaryEpoch.replica, index)),
      );
    if (members.length === 0) return;
    const { version, epoch, primary: by } = partition;
    const incarnations = replica.proposed?.incarnations ?? new Set<string>();
    for (const { incarnation } of members) incarnations.add(incarnation);
    replica.proposed = { version, incarnations };
    this.pending.push({ kind: 'expand', partition: index, version, epoch, by, members });
  }

  /** Returns an upper bound for the commit point that this primary knows. */
  #knownCommit(replica: Replica, index: number): number {
    return Math.min(replica.log.length, (this.committed[index] as string[]).length);
  }

  /** Applies one pending command. Returns a description of the invariant that this violates, or null. */
  deliver(at: number): string | null {
    const [command] = this.pending.splice(at % Math.max(1, this.pending.length), 1);
    return command === undefined ? null : this.apply(command);
  }

  apply(command: Command): string | null {
    const before = this.clusterMap;
    const { clusterMap } = applyCommand(before, command);
    if (clusterMap === before)
      return isNamedInVain(before, command) ? 'the command did not advance the partition version that it names' : null;
    this.clusterMaps.push(clusterMap);
    for (const [index, partition] of clusterMap.partitions.entries()) {
      if (partition.firstEpoch !== before.partitions[index]?.firstEpoch) this.committed[index] = [];
    }
    return wrongStep(before, clusterMap) ?? wrongState(clusterMap);
  }

  joinCommand(node: ModelNode): Command {
    const { clusterVersion } = this.clusterMap.settings;
    return join(node.id, { incarnation: node.incarnation, nowMs: NOW_MS, protocolVersion: clusterVersion });
  }

  /** Describes an in-sync or eligible member that lacks a committed entry, or returns null if there is none. */
  lacking(): string | null {
    for (const [index, partition] of this.clusterMap.partitions.entries()) {
      const committed = this.committed[index] as string[];
      for (const slot of electorateOf(partition)) {
        const node = this.nodeOf(this.clusterMap.members[slot]?.incarnation);
        if (node === null) continue;
        const { log } = node.replicas[index] as Replica;
        const missing = committed.find((entry, at) => entry !== log[at]);
        if (missing !== undefined) return `slot ${slot} lacks ${missing} of partition ${index}`;
      }
    }
    return null;
  }
}

function isNamedInVain(clusterMap: ClusterMap, command: Command): boolean {
  return 'version' in command && clusterMap.partitions[command.partition]?.version === command.version;
}

/** Returns a description of the first invariant that the cluster map violates, or null. */
export function wrongState(clusterMap: ClusterMap): string | null {
  for (const [index, partition] of clusterMap.partitions.entries()) {
    const { primary, isr, eligible, target, lost } = partition;
    const electorate = electorateOf(partition);
    const is = (what: boolean, wrong: string): string | null => (what ? `partition ${index}: ${wrong}` : null);
    const wrong =
      is(
        isr.some((slot) => eligible.includes(slot)),
        'a member is both in sync and eligible',
      ) ??
      is(new Set(electorate).size !== electorate.length, 'a member is listed twice') ??
      is(primary !== NO_MEMBER && !isr.includes(primary), 'the primary is not in sync') ??
      is(primary !== NO_MEMBER && !isAlive(clusterMap, primary), 'the primary is down') ??
      is(
        primary === NO_MEMBER && electorate.some((slot) => isAlive(clusterMap, slot)),
        'there is no primary although a candidate is alive',
      ) ??
      is(
        (lost !== null) !== (electorate.length === 0),
        'a partition must be lost exactly if it has no in-sync or eligible member',
      ) ??
      is(
        primary !== NO_MEMBER && isr.length >= minOf(clusterMap, partition) && eligible.length > 0,
        'a member is eligible although entries can commit without it',
      ) ??
      is(
        [...electorate, ...target].some((slot) => clusterMap.members[slot]?.role !== 'data'),
        'a listed member is not a data member',
      );
    if (wrong !== null) return wrong;
  }
  return null;
}

/** Returns whether a member is no longer in sync or eligible although it has not restarted. */
function isGivenUp(slot: number, partition: MapPartition, before: ClusterMap, after: ClusterMap): boolean {
  const isSameIncarnation = before.members[slot]?.incarnation === after.members[slot]?.incarnation;
  return isSameIncarnation && !electorateOf(partition).includes(slot);
}

/** Returns a description of the first rule that the transition between two maps violates, or null. */
export function wrongStep(before: ClusterMap, after: ClusterMap): string | null {
  if (after.version !== before.version + 1) return 'the version of the cluster map did not increase by one';
  for (const [index, partition] of after.partitions.entries()) {
    const former = before.partitions[index] as MapPartition;
    if (partition === former) continue;
    if (partition.version !== after.version) return `partition ${index} changed without its version`;
    if (partition.epoch < former.epoch) return `the epoch of partition ${index} fell`;
    const hasNewPrimary = partition.primary !== former.primary && partition.primary !== NO_MEMBER;
    if (hasNewPrimary && partition.epoch === former.epoch) return `partition ${index}: a new primary in the old epoch`;
    if (
      partition.primary === NO_MEMBER &&
      electorateOf(former).some((slot) => isGivenUp(slot, partition, before, after))
    )
      return `partition ${index}: a complete replica was discarded while there is no primary`;
  }
  return null;
}
