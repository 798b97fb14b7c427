/**
 * What the commander, the leader of Raft, wants changed: who is down and up again, whose partitions cannot go on, what
 * begins anew, which primaries should move back. Policy only: the reducer refuses whatever would be unsafe, so a wrong
 * decision here costs time, not data. The driver asks at every tick while it may act, and proposes what it is told.
 */

import { HEALING_VERSION, SETTINGS_VERSION } from '../base/versions.ts';
import { Absences } from './absence.ts';
import { type ClusterMap, type LossPolicy, type MapMember, NO_MEMBER } from './cluster-map.ts';
import type { Command } from './commands.ts';
import { type CutOffReport, CutOffs } from './cut-offs.ts';
import { lossPolicyOf } from './electorate.ts';
import { Healing } from './healing.ts';
import { placingOf } from './placing.ts';
import { drainedMembers } from './removals.ts';
import { Revivals } from './revivals.ts';
import { type Observation, SILENT_MS, Silence } from './silence.ts';
import { type TransferRequest, TransferRequests } from './transfer-requests.ts';
import { upgradeOf, versionOf } from './upgrade.ts';

export type { CutOffReport } from './cut-offs.ts';
export type { HeardMember, Observation } from './silence.ts';
export type { TransferRequest } from './transfer-requests.ts';

export interface Decision {
  /** To be proposed. */
  readonly commands: readonly Command[];
  /** To be told to the primaries of these partitions, once each. */
  readonly transferRequests: readonly TransferRequest[];
}

/** A proposal may be lost on its way: it is made again after this time, or when the cluster map has changed. */
const AGAIN_MS = 1_000;

interface Proposed {
  readonly version: number;
  readonly atMs: number;
}

/** One for each time that a node is leader: what it saw before that counts no more. */
export class Commander {
  readonly #silence = new Silence();
  readonly #cutOffs = new CutOffs();
  readonly #revivals = new Revivals();
  readonly #absences = new Absences();
  readonly #healing = new Healing();
  readonly #transferRequests = new TransferRequests();
  readonly #proposed = new Map<string, Proposed>();
  #placed: { readonly clusterMap: ClusterMap | null; readonly commands: Command[] } = {
    clusterMap: null,
    commands: [],
  };

  /** A primary cannot reach so many that it would fall below `min`; it says so again while that lasts. */
  report(report: CutOffReport, nowMs: number): void {
    this.#cutOffs.report(report, nowMs);
  }

  decide(clusterMap: ClusterMap, observation: Observation): Decision {
    const { nowMs, unixMs, withoutStore = [] } = observation;
    this.#silence.observe(clusterMap, observation);
    for (const [key, { atMs }] of [...this.#proposed]) if (nowMs - atMs >= AGAIN_MS) this.#proposed.delete(key);
    const wanted: Command[] = [
      ...this.#healthCommands(clusterMap, observation),
      ...this.#cutOffs.commands(clusterMap, observation, this.#silence),
      // The upgrade comes first, because only version 5 gives a revived partition its epoch from the wall clock (L2).
      ...upgradeOf(clusterMap, observation, this.#absences.look(clusterMap, nowMs, unixMs)),
      ...this.#revivals.commands(clusterMap, nowMs, unixMs, lossPolicy(clusterMap, observation)),
      ...this.#placing(clusterMap, withoutStore),
      ...ownSettings(clusterMap, observation),
      ...this.#healing.commands(clusterMap, nowMs, unixMs, withoutStore),
      ...drainedMembers(clusterMap, observation),
    ];
    return {
      commands: wanted.filter((command) => this.#isDue(command, clusterMap, nowMs)),
      transferRequests: this.#transferRequests.next(clusterMap, nowMs, unixMs),
    };
  }

  /** Worked out once for each cluster map: that takes a while where there are many partitions. */
  #placing(clusterMap: ClusterMap, withoutStore: readonly number[]): Command[] {
    if (this.#placed.clusterMap !== clusterMap)
      this.#placed = { clusterMap, commands: placingOf(clusterMap, withoutStore) };
    return this.#placed.commands;
  }

  #healthCommands(clusterMap: ClusterMap, observation: Observation): Command[] {
    return clusterMap.members.flatMap((member) => {
      const kind = member === null ? null : this.#healthChange(member, observation.self);
      if (member === null || kind === null) return [];
      // H19: an upgrade has left it out, and its link is from before that.
      if (kind === 'up' && versionOf(member, observation) < clusterMap.settings.clusterVersion) return [];
      return [{ kind, slot: member.slot, incarnation: member.incarnation, nowMs: observation.unixMs }];
    });
  }

  #healthChange(member: MapMember, self: number): 'down' | 'up' | null {
    if (member.health === 'down') {
      // A stall that was told late excuses silence, but is no word of the member itself.
      const isHeard = this.#silence.wasHeard(member) && this.#silence.of(member) < SILENT_MS;
      const isBack = member.slot === self || isHeard;
      return isBack ? 'up' : null;
    }
    return member.slot !== self && this.#silence.isTooLong(member) ? 'down' : null;
  }

  #isDue(command: Command, clusterMap: ClusterMap, nowMs: number): boolean {
    const key = keyOf(command);
    if (this.#proposed.get(key)?.version === clusterMap.version) return false;
    this.#proposed.set(key, { version: clusterMap.version, atMs: nowMs });
    return true;
  }
}

/** What the commander was started with counts where nobody has said anything. */
function ownSettings({ settings }: ClusterMap, { own }: Observation): Command[] {
  const { replaceAfterMs = null } = own;
  if (replaceAfterMs === null || settings.replaceAfterMs !== 0 || settings.clusterVersion < HEALING_VERSION) return [];
  return [{ kind: 'settings', min: null, onLoss: null, primaries: null, replaceAfterMs }];
}

/** Before cluster version 2 it was that of the commander. */
function lossPolicy(clusterMap: ClusterMap, { own }: Observation): LossPolicy | 'load' {
  return (clusterMap.settings.clusterVersion < SETTINGS_VERSION ? own.onLoss : null) ?? lossPolicyOf(clusterMap);
}

/** What two proposals of the same change have in common, though they were made at different times. */
function keyOf(command: Command): string {
  if ('partition' in command) return `${command.kind} ${command.partition} ${command.version}`;
  if (!('incarnation' in command)) return command.kind;
  const slot = 'slot' in command ? command.slot : NO_MEMBER;
  return `${command.kind} ${slot} ${command.incarnation}`;
}
