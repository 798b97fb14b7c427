/**
 * Computes the statistics of the chaos lock scenario from the merged history, such as grant counts, wait times and the
 * time to take over from a killed holder.
 */
import type { Operation } from '../../../src/testing/checkers/index.ts';
import { type Percentiles, percentilesOf } from '../../figures.ts';
import { LOST, WOKEN } from './claim.ts';
import { type Grants, type LockGrant, lifeOf, loopOf } from './grants.ts';
import type { Harmed } from './harms.ts';

const NS_PER_MS = 1e6;

/** The numbers of fenced writes that lock holders sent on resuming from SIGSTOP, by outcome. */
export interface LateWrites {
  readonly refused: number;
  /** The writes sent after a process pause that were accepted, because the client still held the lock. */
  readonly accepted: number;
  readonly unanswered: number;
}

export interface LockFigures {
  readonly grants: number;
  /** The number of grants that had to wait, because another client held the lock when it was requested. */
  readonly afterWait: number;
  /** How long lock requests waited, excluding those whose process was hit by a fault during the wait. */
  readonly waitsMs: Percentiles;
  /** The number of times that a lock passed to a new holder because the previous holder's lease had expired. */
  readonly afterExpiry: number;
  /** The number of pauses that hit a process while it held a lock. */
  readonly holdersPaused: number;
  readonly longestPauseLeases: number;
  readonly late: LateWrites;
  /** The time from the kill of a holder to the grant to a client that was already waiting. */
  readonly afterKillMs: Percentiles;
  /** The time from the kill of a lock holder to the next grant of its lock, as a multiple of the holder's lease. */
  readonly afterKillLeases: Percentiles;
  readonly perLoop: { readonly loops: number; readonly min: number; readonly max: number };
}

export interface FiguresInput {
  readonly operations: readonly Operation[];
  readonly grants: Grants;
  readonly harmed: readonly Harmed[];
  /** The number of client loops that competed for locks, including those that never acquired one. */
  readonly loops: number;
}

export function lockFigures({ operations, grants, harmed, loops }: FiguresInput): LockFigures {
  const waits: Operation[] = [];
  let afterExpiry = 0;
  for (const [before, { acquire }] of successions(grants)) {
    if (holdsAt(before, acquire.call)) waits.push(acquire);
    if (holdsAt(before, acquire.ret) || before.end?.client.endsWith(LOST) === true) afterExpiry += 1;
  }
  const all = [...grants.values()].flat();
  const pauses = harmed.filter((harm) => harm.kind === 'pause' && all.some((grant) => isHeldWhenHit(grant, harm)));
  const handOvers = afterKills(grants, harmed);
  return {
    grants: all.length,
    afterWait: waits.length,
    afterExpiry,
    waitsMs: percentilesOf(undisturbed(waits, harmed).map(({ call, ret }) => (ret - call) / NS_PER_MS)),
    holdersPaused: pauses.length,
    longestPauseLeases: Math.max(0, ...pauses.map((pause) => lengthMs(pause) / pause.leaseMs)),
    late: lateWrites(operations, harmed),
    afterKillMs: percentilesOf(handOvers.map(({ ms }) => ms)),
    afterKillLeases: percentilesOf(handOvers.map(({ ms, leaseMs }) => ms / leaseMs)),
    perLoop: perLoop(all, loops),
  };
}

/** Yields each grant together with the previous grant of the same lock. */
function* successions(grants: Grants): Generator<[before: LockGrant, next: LockGrant]> {
  for (const list of grants.values()) {
    for (const [index, next] of list.entries()) if (index > 0) yield [list[index - 1] as LockGrant, next];
  }
}

/** Returns whether the client still believed that it held the lock at `moment`, according to its operation log. */
function holdsAt({ end }: LockGrant, moment: number): boolean {
  return end === null || end.call > moment;
}

export function lengthMs({ fromNs, untilNs }: Harmed): number {
  return (untilNs - fromNs) / NS_PER_MS;
}

/** Returns whether the process that a fault hit held this lock when the fault started. */
function isHeldWhenHit(grant: LockGrant, { name, fromNs }: Harmed): boolean {
  return lifeOf(grant.owner) === name && grant.acquire.ret <= fromNs && holdsAt(grant, fromNs);
}

function undisturbed(waits: readonly Operation[], harmed: readonly Harmed[]): Operation[] {
  const harms = Map.groupBy(harmed, ({ name }) => name);
  return waits.filter(({ client, call, ret }) => {
    const own = harms.get(lifeOf(client)) ?? [];
    return !own.some(({ fromNs, untilNs }) => fromNs < ret && untilNs > call);
  });
}

function lateWrites(operations: readonly Operation[], harmed: readonly Harmed[]): LateWrites {
  const stopped = new Set(harmed.filter(({ kind }) => kind === 'pause').map(({ name }) => name));
  const late = operations.filter(
    ({ kind, client }) => kind === 'fwrite' && client.endsWith(WOKEN) && stopped.has(lifeOf(client)),
  );
  const count = (accepted: boolean | undefined): number => late.filter((write) => write.accepted === accepted).length;
  return { refused: count(false), accepted: count(true), unanswered: count(undefined) };
}

/** Returns the time from each kill of a lock holder until a client that was already waiting acquired the lock. */
function afterKills(grants: Grants, harmed: readonly Harmed[]): { readonly ms: number; readonly leaseMs: number }[] {
  const kills = new Map(harmed.filter(({ kind }) => kind === 'kill').map((harm) => [harm.name, harm]));
  return [...successions(grants)].flatMap(([before, { acquire }]) => {
    const kill = kills.get(lifeOf(before.owner));
    if (kill === undefined || before.end !== null || acquire.call > kill.fromNs) return [];
    return { ms: (acquire.ret - kill.fromNs) / NS_PER_MS, leaseMs: kill.leaseMs };
  });
}

function perLoop(grants: readonly LockGrant[], loops: number): LockFigures['perLoop'] {
  const counts = [...Map.groupBy(grants, ({ owner }) => loopOf(owner)).values()].map(({ length }) => length);
  return { loops, min: counts.length < loops ? 0 : Math.min(...counts), max: Math.max(0, ...counts) };
}
