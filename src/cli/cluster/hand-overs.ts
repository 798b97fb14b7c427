/**
 * Transfers the primary role of partitions for `keyval cluster transfer`. The transfers are started one at a time and
 * then awaited together.
 */

import { counted } from '../../base/counted.ts';
import type { ClusterAdmin } from '../../client/admin/cluster-admin.ts';
import { KeyvalError } from '../../errors.ts';
import { systemClock, systemTimers } from '../../io/process/clock.ts';
import type { TransferAnswer } from '../../protocol/cluster-facts.ts';
import { delay } from '../../waiting.ts';
import { planTransfers } from './transfer-plan.ts';

const POLL_INTERVAL_MS = 50;

/** A transfer request, for either one partition or all partitions that have a given node as their primary. */
export interface Transfer {
  readonly what: { readonly partition: number } | { readonly allFrom: string };
  readonly to: string | undefined;
}

export interface Outcome {
  readonly partition: number;
  /**
   * The address of the previous primary. `to` is the address of the new primary, and is absent if no node could take
   * over.
   */
  readonly from?: string;
  readonly to?: string;
  readonly moved: boolean;
  /** The reason why the partition was not moved, or null if it was. */
  readonly reason: string | null;
}

/**
 * Starts the requested transfers, waits up to `waitMs` for them to finish, and returns the outcome for each partition.
 * @throws KeyvalError KV_USAGE for an invalid request, or KV_NO_QUORUM if a single requested partition cannot be moved.
 */
export async function handOver(admin: ClusterAdmin, { what, to }: Transfer, waitMs: number): Promise<Outcome[]> {
  const { begun, refused } =
    'partition' in what
      ? { begun: [await admin.transfer(what.partition, to)], refused: [] }
      : await startAllTransfers(admin, what.allFrom, to);
  const late = new Set(await waitForTransfers(admin, begun, waitMs));
  const ended = begun.map((one): Outcome => {
    const isLate = late.has(one);
    return { ...one, moved: !isLate, reason: isLate ? 'the transfer did not finish in time' : null };
  });
  return [...ended, ...refused].sort((one, other) => one.partition - other.partition);
}

interface StartedTransfers {
  readonly begun: readonly TransferAnswer[];
  readonly refused: readonly Outcome[];
}

async function startAllTransfers(admin: ClusterAdmin, from: string, to: string | undefined): Promise<StartedTransfers> {
  const [{ members }, partitions] = await Promise.all([admin.members(), admin.partitions()]);
  const { moves, stuck } = planTransfers(members, partitions, from, to);
  const begun: TransferAnswer[] = [];
  const refused: Outcome[] = stuck.map((one) => ({ ...one, from, moved: false }));
  for (const move of moves) {
    try {
      begun.push(await admin.transfer(move.partition, move.to));
    } catch (error) {
      // Since the plan was made, the partition may have moved or the target node may have lost its replica.
      if (!(error instanceof KeyvalError)) throw error;
      refused.push({ ...move, from, moved: false, reason: error.message });
    }
  }
  return { begun, refused };
}

/**
 * Polls the cluster map until it shows every new primary or `waitMs` has passed. Returns the transfers that are still
 * unfinished.
 */
async function waitForTransfers(
  admin: ClusterAdmin,
  begun: readonly TransferAnswer[],
  waitMs: number,
): Promise<readonly TransferAnswer[]> {
  const untilMs = systemClock.monotonicMs() + waitMs;
  const { signal } = new AbortController();
  for (let waiting = begun; ; ) {
    if (waiting.length === 0) return waiting;
    const primaries = new Map((await admin.partitions()).map(({ partition, primary }) => [partition, primary]));
    waiting = waiting.filter(({ partition, to }) => primaries.get(partition) !== to);
    if (waiting.length === 0 || systemClock.monotonicMs() > untilMs) return waiting;
    await delay(systemTimers, POLL_INTERVAL_MS, signal);
  }
}

export function handOversText(outcomes: readonly Outcome[]): string {
  if (outcomes.length === 0) return 'nothing to move: the node is not the primary of any partition';
  const moved = outcomes.filter((one) => one.moved);
  const rest = outcomes.filter((one) => !one.moved).map(({ partition, reason }) => `partition ${partition}: ${reason}`);
  const [first] = moved;
  if (outcomes.length === 1 && first !== undefined)
    return `partition ${first.partition} moved from ${first.from} to ${first.to}`;
  const targets = [...Map.groupBy(moved, ({ to }) => to ?? '')].map(([to, list]) => `${list.length} to ${to}`);
  const summary = `moved ${counted(moved.length, 'partition')}${targets.length === 0 ? '' : `: ${targets.join(', ')}`}`;
  return [summary, ...rest].join('\n');
}
