/**
 * `keyval cluster transfer` moves primaries to other nodes, without an error for clients. The transfers are started one
 * at a time and then awaited together.
 */
import { counted } from '../../base/counted.ts';
import type { ClusterAdmin } from '../../client/admin/cluster-admin.ts';
import { ExitCode, KeyvalError, usage } from '../../errors.ts';
import { systemClock, systemTimers } from '../../io/process/clock.ts';
import type { MemberFacts, PartitionFacts, TransferAnswer } from '../../protocol/cluster-facts.ts';
import { delay } from '../../waiting.ts';
import type { Action } from '../shared/action-command.ts';
import { printResults } from '../shared/output.ts';
import type { Values } from '../shared/values.ts';
import { toMemberAddress } from './text.ts';

/** Without --timeout: a hand-over takes milliseconds, unless the node that takes over is behind. */
const WAIT_MS = 10_000;

export const transferAction: Action = {
  name: 'transfer',
  synopsis: 'transfer PARTITION|--all-from ADDRESS [--to ADDRESS]',
  summary:
    'move the primary of one partition, or all primaries of a node, to another node. The exit code is 5 if some could not be moved',
  options: ['all-from', 'to'],
  takesOperand: true,
  check(values, operand) {
    transferOf(values, operand);
  },
  async run({ client, values, format, operand }) {
    const requestTransfer = transferOf(values, operand);
    const outcomes = await handOver(client.admin(), requestTransfer, values.durationMs('timeout') ?? WAIT_MS);
    await printResults(format, { document: { partitions: outcomes }, lines: outcomes, text: handOversText(outcomes) });
    return outcomes.every(({ moved }) => moved) ? ExitCode.ok : ExitCode.noQuorum;
  },
};

function transferOf(values: Values, operand: string): Transfer {
  const [allFrom, to] = [values.text('all-from'), values.text('to')].map((text) => text && toMemberAddress(text));
  if (operand === '' && allFrom !== undefined) return { what: { allFrom }, to };
  if (operand === '' || allFrom !== undefined) {
    const line = 'keyval cluster transfer PARTITION [--to ADDRESS]';
    throw usage(`pass either PARTITION or --all-from ADDRESS; usage: ${line}`);
  }
  if (/^\d{1,5}$/.test(operand)) return { what: { partition: Number(operand) }, to };
  throw usage(`PARTITION must be a partition number from \`keyval cluster partitions\`, got '${operand}'`);
}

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
  const { started, rejected } =
    'partition' in what
      ? { started: [await admin.startTransfer(what.partition, to)], rejected: [] }
      : await startAllTransfers(admin, what.allFrom, to);
  const late = new Set(await waitForTransfers(admin, started, waitMs));
  const ended = started.map((one): Outcome => {
    const isLate = late.has(one);
    return { ...one, moved: !isLate, reason: isLate ? 'the transfer did not finish in time' : null };
  });
  return [...ended, ...rejected].sort((one, other) => one.partition - other.partition);
}

interface StartedTransfers {
  readonly started: readonly TransferAnswer[];
  readonly rejected: readonly Outcome[];
}

async function startAllTransfers(admin: ClusterAdmin, from: string, to: string | undefined): Promise<StartedTransfers> {
  const [{ members }, partitions] = await Promise.all([admin.members(), admin.partitions()]);
  const { moves, stuck } = planTransfers(members, partitions, from, to);
  const started: TransferAnswer[] = [];
  const rejected: Outcome[] = stuck.map((one) => ({ ...one, from, moved: false }));
  for (const move of moves) {
    try {
      started.push(await admin.startTransfer(move.partition, move.to));
    } catch (error) {
      // Since the plan was made, the partition may have moved or the target node may have lost its replica.
      if (!(error instanceof KeyvalError)) throw error;
      rejected.push({ ...move, from, moved: false, reason: error.message });
    }
  }
  return { started, rejected };
}

/**
 * Polls the cluster map until it shows every new primary or `waitMs` has passed. Returns the transfers that are still
 * unfinished.
 */
async function waitForTransfers(
  admin: ClusterAdmin,
  started: readonly TransferAnswer[],
  waitMs: number,
): Promise<readonly TransferAnswer[]> {
  const untilMs = systemClock.monotonicMs() + waitMs;
  for (let waiting = started; ;) {
    if (waiting.length === 0) return waiting;
    const primaries = new Map((await admin.partitions()).map(({ partition, primary }) => [partition, primary]));
    waiting = waiting.filter(({ partition, to }) => primaries.get(partition) !== to);
    if (waiting.length === 0 || systemClock.monotonicMs() > untilMs) return waiting;
    await delay(systemTimers, POLL_INTERVAL_MS);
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

export interface Move {
  readonly partition: number;
  readonly to: string;
}

export interface TransferPlan {
  readonly moves: readonly Move[];
  /** The partitions that no other node can take over at the moment, each with the reason. */
  readonly stuck: readonly { readonly partition: number; readonly reason: string }[];
}

/**
 * Chooses a new primary for each partition whose primary is `from`. The candidates are the in-sync replicas that are
 * up, and the one with the fewest primaries wins, so that the remaining nodes end up with about the same number. If
 * `to` is set, it is the only candidate.
 * @throws KeyvalError KV_USAGE if an address is not a cluster member, or if `to` equals `from`.
 */
export function planTransfers(
  members: readonly MemberFacts[],
  partitions: readonly PartitionFacts[],
  from: string,
  to?: string,
): TransferPlan {
  for (const address of [from, ...(to === undefined ? [] : [to])]) checkMember(members, address);
  if (from === to) throw usage('--to is the same node as --all-from');
  const load = new Map(members.filter((one) => one.health === 'up').map((one) => [one.address, one.primaries]));
  const moves: Move[] = [];
  const stuck: { partition: number; reason: string }[] = [];
  for (const { partition, primary, inSync } of partitions) {
    if (primary !== from) continue;
    const candidates = inSync.filter((address) => address !== from && load.has(address) && (to ?? address) === address);
    const [target] = candidates.sort((one, other) => (load.get(one) as number) - (load.get(other) as number));
    if (target === undefined) {
      const reason = to === undefined ? 'no other in-sync replica is up' : `${to} is down or is not an in-sync replica`;
      stuck.push({ partition, reason });
      continue;
    }
    load.set(target, (load.get(target) as number) + 1);
    moves.push({ partition, to: target });
  }
  return { moves, stuck };
}

function checkMember(members: readonly MemberFacts[], address: string): void {
  if (members.some((one) => one.address === address)) return;
  const known = members.map((one) => one.address).join(', ');
  throw usage(`${address} is not a member of the cluster; the members are ${known}`);
}
