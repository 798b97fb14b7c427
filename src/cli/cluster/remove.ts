/**
 * `keyval cluster remove` and `keyval cluster replace` move a node's replicas to other nodes and then remove the node
 * from the cluster.
 */
import { counted } from '../../base/counted.ts';
import type { ClusterAdmin, RemovalOptions } from '../../client/admin/cluster-admin.ts';
import { ExitCode, usage } from '../../errors.ts';
import { systemClock, systemTimers } from '../../io/process/clock.ts';
import type { MemberFacts } from '../../protocol/cluster-facts.ts';
import { delay } from '../../waiting.ts';
import type { Action, ActionContext } from '../shared/action-command.ts';
import { printResult } from '../shared/output.ts';
import type { Values } from '../shared/values.ts';
import { warnOfShortages } from './removal-memory.ts';
import { toMemberAddress } from './text.ts';

const POLL_INTERVAL_MS = 200;

export const removeAction: Action = {
  name: 'remove',
  synopsis: 'remove ADDRESS [--lost [--yes]] [--keep] [--force]',
  summary:
    "copy a node's replicas to other nodes, then remove the node from the cluster. Waits until that is done or --timeout expires. --lost removes a permanently failed node immediately, and also needs --yes if the node holds the only replica of some data. --keep cancels a removal",
  options: ['lost', 'keep', 'yes', 'force'],
  takesOperand: true,
  check(values, operand) {
    if (operand === '') throw usage('missing ADDRESS; usage: keyval cluster remove ADDRESS');
    if (values.flag('yes') && !values.flag('lost')) throw usage('--yes requires --lost');
    if (values.flag('lost') && values.flag('keep')) throw usage('--lost cannot be combined with --keep');
  },
  run: (context) => remove(context, removalOf(context.values)),
};

export const replaceAction: Action = {
  name: 'replace',
  synopsis: 'replace OLD NEW [--force]',
  summary: 'move the replicas of the member at OLD to the member at NEW, then remove OLD from the cluster',
  options: ['force'],
  takesOperand: true,
  takesSecond: true,
  check(_, operand, second) {
    if (operand === '' || second === '') throw usage('missing OLD or NEW; usage: keyval cluster replace OLD NEW');
  },
  run: (context) => remove(context, { to: toMemberAddress(context.second ?? '') }),
};

function removalOf(values: Values): RemovalOptions {
  if (values.flag('keep')) return { stays: true };
  return values.flag('lost') ? { isLost: true, mayLose: values.flag('yes') } : {};
}

async function remove({ client, values, format, operand }: ActionContext, options: RemovalOptions): Promise<number> {
  const admin = client.admin();
  const address = toMemberAddress(operand);
  const info = options.stays ? null : await admin.memoryInfo().catch(() => null);
  await admin.removeMember(address, { ...options, force: values.flag('force') });
  if (info !== null) warnOfShortages(info, address, options.to);
  if (options.stays) return await end(true, `${address} stays in the cluster`, 0);
  const left = await waitForRemoval(admin, address, values.durationMs('timeout') ?? Number.POSITIVE_INFINITY);
  if (left === 0) return await end(true, `${address} was removed and can be stopped`, 0);
  const rest = `${counted(left, 'partition still has', 'partitions still have')} to be copied`;
  return await end(false, `${address} is being removed in the background: ${rest}`, left);

  async function end(isDone: boolean, text: string, partitions: number): Promise<number> {
    await printResult(format, { node: address, isDone, partitions }, text);
    return isDone ? ExitCode.ok : ExitCode.noQuorum;
  }
}

/**
 * Waits up to `waitMs` for a node to be removed. Returns 0 if it was removed, and otherwise the number of partitions
 * that still have to be copied (at least 1).
 */
async function waitForRemoval(admin: ClusterAdmin, address: string, waitMs: number): Promise<number> {
  const untilMs = systemClock.monotonicMs() + waitMs;
  for (;;) {
    const member: MemberFacts | undefined = (await admin.members()).members.find((one) => one.address === address);
    if (member?.leavesWith == null) return 0;
    if (systemClock.monotonicMs() > untilMs) return Math.max(1, member.leavesWith);
    await delay(systemTimers, POLL_INTERVAL_MS);
  }
}
