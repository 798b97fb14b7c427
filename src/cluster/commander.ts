/**
 * The decision logic of the commander, the Raft leader. It decides which members to mark down or up, which partitions
 * need a new primary or a restart, and which replicas and primaries should move.
 *
 * This is policy only. The reducer rejects any unsafe command, so a wrong decision here costs time but never data. The
 * control plane calls `decide` on every tick while the node is allowed to act as commander, and proposes the returned
 * commands.
 */

import { Absences } from './absence.ts';
import { MemoryTracker } from './capacity.ts';
import { type ClusterMap, type LossPolicy, type MapMember, NO_MEMBER } from './cluster-map.ts';
import type { Command } from './commands.ts';
import { type CutOffReport, CutOffs } from './cut-offs.ts';
import { allMembers, lossPolicyOf } from './electorate.ts';
import { type Observation, SILENT_MS, Silence } from './failure-detector.ts';
import { Healing } from './healing.ts';
import { LargePartitions } from './large-partitions.ts';
import { type Obstacle, Rebalancing } from './rebalancing.ts';
import { drainedMembers } from './removals.ts';
import { Revivals } from './revivals.ts';
import { SickMembers } from './sick-members.ts';
import { type TransferRequest, TransferRequests } from './transfer-requests.ts';
import { upgradeOf, versionOf } from './upgrade.ts';

export type { CutOffReport } from './cut-offs.ts';
export type { Observation, ObservedMember } from './failure-detector.ts';
export type { TransferRequest } from './transfer-requests.ts';

export interface Decision {
  /** The commands to propose through Raft. */
  readonly commands: readonly Command[];
  /** The hand-over requests to send, once each, to the current primaries of the partitions. */
  readonly transferRequests: readonly TransferRequest[];
}

/** A proposal can be lost, so it is repeated after this interval or as soon as the cluster map changes. */
const RETRY_MS = 1_000;

interface Proposed {
  readonly version: number;
  readonly atMs: number;
}

/**
 * The commander's state for one term of Raft leadership. Each term gets a new instance, so that old observations are
 * discarded.
 */
export class Commander {
  readonly #silence = new Silence();
  readonly #sickMembers = new SickMembers();
  readonly #cutOffs = new CutOffs();
  readonly #revivals = new Revivals();
  readonly #absences = new Absences();
  readonly #tracker = new MemoryTracker();
  readonly #healing = new Healing(this.#tracker);
  readonly #rebalancing = new Rebalancing();
  readonly #largePartitions = new LargePartitions();
  readonly #transferRequests = new TransferRequests();
  readonly #proposed = new Map<string, Proposed>();

  /**
   * Records a primary's report that it cannot reach enough replicas to commit. The primary repeats the report while the
   * problem lasts.
   */
  report(report: CutOffReport, nowMs: number): void {
    this.#cutOffs.report(report, nowMs);
  }

  /** True if the last call of `decide` found that the commander itself is sick (H28). */
  get shouldStepDown(): boolean {
    return this.#sickMembers.shouldStepDown;
  }

  /** Why the placement is not balanced although nothing moves, or null. */
  get obstacle(): Obstacle | null {
    return this.#rebalancing.obstacle;
  }

  decide(clusterMap: ClusterMap, observation: Observation): Decision {
    const { nowMs, unixMs, withoutStore = [] } = observation;
    this.#silence.observe(clusterMap, observation);
    this.#tracker.observe(clusterMap, observation.memory ?? [], nowMs);
    for (const [key, { atMs }] of [...this.#proposed]) if (nowMs - atMs >= RETRY_MS) this.#proposed.delete(key);
    const healthCommands = this.#healthCommands(clusterMap, observation);
    const healingCommands = this.#healing.commands(clusterMap, nowMs, unixMs, withoutStore, observation.full);
    const wanted: Command[] = [
      // A member that returns from an outage must be set aside before a primary can add it to an in-sync set.
      ...this.#sickMembers.commands(clusterMap, observation),
      ...healthCommands,
      ...this.#cutOffs.commands(clusterMap, observation, this.#silence),
      ...upgradeOf(clusterMap, observation, this.#absences.update(clusterMap, nowMs, unixMs)),
      ...this.#revivals.commands(clusterMap, nowMs, unixMs, lossPolicy(clusterMap, observation)),
      ...this.#rebalancing.commands(clusterMap, observation, this.#tracker),
      ...ownSettings(clusterMap, observation),
      // A member that is about to be marked up needs no replacement.
      ...(healthCommands.some(({ kind }) => kind === 'up') ? [] : healingCommands),
      ...this.#largePartitions.commands(clusterMap, observation),
      ...drainedMembers(clusterMap, observation),
    ];
    return {
      commands: wanted.filter((command) => this.#isDue(command, clusterMap, nowMs)),
      transferRequests: this.#transferRequests.next(clusterMap, nowMs, unixMs),
    };
  }

  #healthCommands(clusterMap: ClusterMap, observation: Observation): Command[] {
    return allMembers(clusterMap).flatMap((member) => {
      const kind = this.#healthChange(member, observation.self);
      if (kind === null) return [];
      // The cluster was upgraded without this member, which still has an old connection, so it must stay down (H19).
      if (kind === 'up' && versionOf(member, observation) < clusterMap.settings.clusterVersion) return [];
      return [{ kind, slot: member.slot, incarnation: member.incarnation, nowMs: observation.unixMs }];
    });
  }

  #healthChange(member: MapMember, self: number): 'down' | 'up' | null {
    if (member.health === 'down') {
      // A late stall report extends the timeout, but does not show that the member's main thread is running again.
      const isResponsive = this.#silence.hasResponded(member) && this.#silence.silenceMs(member) < SILENT_MS;
      const isBack = member.slot === self || isResponsive;
      return isBack ? 'up' : null;
    }
    return member.slot !== self && this.#silence.hasTimedOut(member) ? 'down' : null;
  }

  #isDue(command: Command, clusterMap: ClusterMap, nowMs: number): boolean {
    const key = keyOf(command);
    if (this.#proposed.get(key)?.version === clusterMap.version) return false;
    this.#proposed.set(key, { version: clusterMap.version, atMs: nowMs });
    return true;
  }
}

/**
 * Returns a command that makes the commander's own `--eviction` or `--replace-after` option the cluster setting, if the
 * cluster has none yet.
 */
function ownSettings({ settings }: ClusterMap, { own }: Observation): Command[] {
  const { replaceAfterMs = null, eviction } = own;
  if (eviction !== undefined && settings.eviction === undefined)
    return [{ kind: 'settings', min: null, onLoss: null, primaries: null, eviction }];
  if (replaceAfterMs === null || settings.replaceAfterMs !== 0) return [];
  return [{ kind: 'settings', min: null, onLoss: null, primaries: null, replaceAfterMs }];
}

/** Returns the policy for lost partitions. */
function lossPolicy(clusterMap: ClusterMap, { mayShareStore }: Observation): LossPolicy | 'load' {
  // An empty restart would delete the rows of the other cluster.
  if (mayShareStore && clusterMap.store?.kind === 'shared') return 'stop';
  return lossPolicyOf(clusterMap);
}

/** Returns a key that identifies repeated proposals of the same change, regardless of their timestamps. */
function keyOf(command: Command): string {
  if ('partition' in command) return `${command.kind} ${command.partition} ${command.version}`;
  if (!('incarnation' in command)) return command.kind;
  const slot = 'slot' in command ? command.slot : NO_MEMBER;
  return `${command.kind} ${slot} ${command.incarnation}`;
}
