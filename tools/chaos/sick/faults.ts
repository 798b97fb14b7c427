/** The faults of the sick scenario: what each one does, how long it lasts and which target the cluster must meet. */

import { setTimeout as delay } from 'node:timers/promises';
import type { ImportAnswer, ImportQuestion } from '../../bench/bulk-bench/importer.ts';
import { Child } from '../../child.ts';
import type { Hosts } from '../../hosts/hosts.ts';
import type { LinkQuality } from '../../hosts/wire.ts';
import { runLoops } from '../../load.ts';
import { usage } from '../../options.ts';
import type { Case } from './cases.ts';
import type { Target } from './judge.ts';
import type { Layout, System, SystemClient } from './system.ts';

export interface FaultContext {
  readonly hosts: Hosts;
  readonly system: System;
  readonly client: SystemClient;
  /** The host of the sick node. */
  readonly sick: number;
  isOver(): boolean;
}

export interface Fault {
  /** Describes the fault in the help. N stands for the amount, which follows a colon in the fault's name. */
  readonly about: string;
  /** Whether the fault affects one node or all of them, or is a normal condition that must not cause a false alarm. */
  readonly scope: 'node' | 'cluster' | 'benign';
  readonly layout?: Layout;
  /** True if the fault takes effect only when `apply` resolves, so that its duration counts from then. */
  readonly isGradual?: boolean;
  /** Starts the fault. If it needs repeated action, the returned promise resolves after the fault is over. */
  apply(context: FaultContext, amount: number): unknown;
  target(tested: Case): Target;
  /** The default duration, which exceeds a lease so that lost locks show. */
  seconds(tested: Case): number;
}

const FREEZE_PERIOD_MS = 1000;
/** A flapping link is down for one part in this many. */
const FLAP_PARTS = 3;
const FULL_LOAD_LOOPS = 512;
const FULL_LOAD_KEYS = 100_000;
const IMPORT_ROWS = 2_000_000;
const ZONES = 3;

const settleMsOf = ({ role }: Case): number => (role?.includes('primary') ? 8000 : 5000);

const SLOW_NODE = {
  scope: 'node',
  target: (tested: Case) => ({ noFailedCall: true, noLostLock: true, fastFromMs: settleMsOf(tested) }),
  seconds: (tested: Case) => settleMsOf(tested) / 1000 + 10,
} as const;

const BAD_DISK = {
  scope: 'node',
  target: ({ mode }: Case) => ({
    noFailedCall: true,
    noLostLock: true,
    readGapMs: 2000,
    writeGapMs: mode === 'through' ? 5000 : 2000,
  }),
  // A store that writes behind needs several seconds to notice its disk, and a lease must pass after that.
  seconds: () => 24,
} as const;

const BENIGN = { scope: 'benign', target: () => ({ noneSetAside: true }), seconds: () => 600 } as const;

export const FAULTS: Readonly<Record<string, Fault>> = {
  'delay:N': {
    ...SLOW_NODE,
    about: 'every round trip to the node takes N ms',
    apply: (context, roundTripMs) => setLinksOfSick(context, { roundTripMs }),
  },
  'loss:N': {
    ...SLOW_NODE,
    about: 'N % of the packets to and from the node are lost',
    apply: (context, percent) => setLinksOfSick(context, { loss: percent / 100 }),
  },
  'freeze:N': {
    ...SLOW_NODE,
    about: 'the node is frozen for N ms each second',
    apply: ({ system, sick, isOver }, ms) =>
      repeat(ms, FREEZE_PERIOD_MS, isOver, (isOn) => system.signal(sick, isOn ? 'SIGSTOP' : 'SIGCONT')),
  },
  'slow-disk:N': {
    ...BAD_DISK,
    about: "each sync of the node's disk takes N ms",
    apply: ({ hosts, sick }, ms) => hosts.setSyncTime(sick, ms),
  },
  'hung-disk': {
    ...BAD_DISK,
    about: "no sync of the node's disk returns",
    apply: ({ hosts, sick }) => hosts.setSyncTime(sick, Infinity),
  },
  'full-disk': {
    ...BAD_DISK,
    about: "the node's disk has no free block or inode",
    layout: { hasSmallDisks: true },
    isGradual: true,
    apply: ({ system, sick }) => system.fillDisk?.(sick),
  },
  'flap:N': {
    scope: 'node',
    about: "the node's link is down for N ms, then up for twice as long, and so on",
    apply: (context, ms) =>
      repeat(ms, FLAP_PARTS * ms, context.isOver, (isOn) => setLinksOfSick(context, { loss: isOn ? 1 : 0 })),
    target: ({ amount }) => ({ noStallFromMs: (2 * FLAP_PARTS + 1) * amount }),
    seconds: ({ amount }) => (7 * FLAP_PARTS * amount) / 1000,
  },
  forget: {
    scope: 'cluster',
    about: 'a firewall forgets all open connections between the nodes',
    apply: ({ hosts }) => hosts.wire.forgetConnections(hosts.servers),
    target: () => ({ noLostLock: true, readGapMs: 4000, writeGapMs: 4000 }),
    seconds: () => 12,
  },
  'uniform:N': {
    scope: 'cluster',
    about: "every link, including the client's, has a round trip of N ms",
    apply: ({ hosts: { wire, all } }, roundTripMs) => wire.set(all, all, { roundTripMs }),
    target: () => ({ noFailedCall: true }),
    seconds: () => 15,
  },
  'full-load': {
    ...BENIGN,
    about: `${FULL_LOAD_LOOPS} loops write as fast as they can`,
    apply: ({ client, isOver }) =>
      runLoops({ loops: FULL_LOAD_LOOPS, until: isOver }, (index) =>
        client.put(`load/${index % FULL_LOAD_KEYS}`, `${index}`.padEnd(64)),
      ),
  },
  import: { ...BENIGN, about: 'a client imports two million rows, again and again', apply: importRepeatedly },
  'jitter:N': {
    ...BENIGN,
    about: 'every round trip takes between N ms and twice that',
    apply: ({ hosts: { wire, all } }, ms) => wire.set(all, all, { roundTripMs: ms, jitterMs: ms }),
  },
  zones: {
    ...BENIGN,
    about: 'the nodes are in three zones that are 1, 2 and 3 ms apart',
    layout: { zones: ZONES },
    apply: separateZones,
  },
};

/** Returns the fault with a name such as `delay:100`. @throws KeyvalError KV_USAGE if there is none */
export function faultNamed(name: string): Fault {
  const pattern = name.replace(/:[1-9]\d*$/, ':N');
  if (Object.hasOwn(FAULTS, pattern) && !name.endsWith(':N')) return FAULTS[pattern] as Fault;
  throw usage(`a fault must be one of ${Object.keys(FAULTS).join(', ')}, where N is a positive integer, got '${name}'`);
}

/** Returns the target of a case. With a second failure, it applies from that failure on. */
export function targetOf(tested: Case): Target {
  const { fault, kill, amount, nodes } = tested;
  if (kill === null) return faultNamed(fault).target(tested);
  const syncingNodes = nodes - (fault === 'hung-disk' ? 2 : 1);
  const gapMs = 3000 + (fault.startsWith('delay') ? 10 * amount : 0);
  return syncingNodes > nodes / 2 ? { readGapMs: gapMs, writeGapMs: gapMs } : {};
}

function setLinksOfSick({ hosts, sick }: FaultContext, quality: LinkQuality): void {
  hosts.wire.set([sick], hosts.all, quality);
}

/** Turns a fault on for the first `onMs` of each period, until it is over. */
async function repeat(
  onMs: number,
  periodMs: number,
  isOver: () => boolean,
  turn: (isOn: boolean) => void,
): Promise<void> {
  for (let nextMs = performance.now() + periodMs; !isOver(); nextMs += periodMs) {
    turn(true);
    await delay(onMs);
    turn(false);
    await delay(Math.max(0, nextMs - performance.now()));
  }
}

async function importRepeatedly({ system: { endpoints }, isOver }: FaultContext): Promise<void> {
  await using importer = new Child(new URL('../../bench/bulk-bench/importer.ts', import.meta.url));
  while (!isOver()) {
    const { failed } = await importer.ask<ImportAnswer>({ endpoints, rows: IMPORT_ROWS } satisfies ImportQuestion);
    if (failed > 0) throw new Error(`the cluster rejected ${failed} rows of the import`);
  }
}

function separateZones({ hosts: { wire, all } }: FaultContext): void {
  const hostsIn = (zone: number): number[] => all.filter((host) => host % ZONES === zone % ZONES);
  for (let zone = 0; zone < ZONES; zone++) wire.set(hostsIn(zone), hostsIn(zone + 1), { roundTripMs: zone + 1 });
}
