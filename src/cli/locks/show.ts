/**
 * `keyval locks show` prints the holders and waiters of one lock, and `keyval locks why` prints how previous holders
 * lost it.
 */

import type { LockHolder, LockInfo, LockState, LockWaiter } from '../../client/admin/lock-admin.ts';
import { ExitCode } from '../../errors.ts';
import { systemClock } from '../../io/process/clock.ts';
import { orDash } from '../cluster/text.ts';
import type { Action } from '../shared/action-command.ts';
import { keyField, keyOf } from '../shared/key.ts';
import { type Document, printReport, printResults } from '../shared/output.ts';
import { fittedTable, joinParagraphs } from '../shared/table.ts';
import {
  flowText,
  holderName,
  keyText,
  leaseText,
  lockDocument,
  lossDocument,
  lossText,
  modeText,
  shownText,
  timeText,
} from './text.ts';

export const showAction: Action = {
  name: 'show',
  acceptsAnyCluster: true,
  synopsis: 'show KEY',
  summary:
    'show the holders of a lock, its queue of waiters, and how previous holders lost it. The exit code is 3 if the lock is not held',
  options: ['base64-key'],
  takesOperand: true,
  async run({ client, values, format, operand }) {
    const state = await client.admin().lock(keyOf(operand, values));
    const nowMs = systemClock.unixMs();
    await printReport(format, stateDocument(state, nowMs), showText(state, nowMs));
    return state.lock === null ? ExitCode.notFound : ExitCode.ok;
  },
};

export const whyAction: Action = {
  name: 'why',
  acceptsAnyCluster: true,
  synopsis: 'why KEY',
  summary: 'show which holders recently lost the lock and why, newest first. The exit code is 3 if no loss is recorded',
  options: ['base64-key'],
  takesOperand: true,
  async run({ client, values, format, operand }) {
    const state = await client.admin().lock(keyOf(operand, values));
    const nowMs = systemClock.unixMs();
    const { key, partition, lossesKnownMs } = state;
    const lines = state.losses.map((loss) => lossDocument(loss, nowMs));
    const document = { ...keyField(key), partition, lossesKnownMs, losses: lines };
    await printResults(format, { document, lines, text: whyText(state, nowMs) });
    return state.losses.length === 0 ? ExitCode.notFound : ExitCode.ok;
  },
};

function stateDocument({ key, partition, lock, losses, lossesKnownMs }: LockState, nowMs: number): Document {
  return {
    ...keyField(key),
    partition,
    lock: lock === null ? null : lockDocument(lock),
    losses: losses.map((loss) => lossDocument(loss, nowMs)),
    lossesKnownMs,
  };
}

export function showText(state: LockState, nowMs: number): string {
  const { lock } = state;
  const head = `lock ${keyText(state)}, partition ${state.partition}`;
  const paragraphs = lock === null ? [`${head}: not held`] : [head, holdersText(lock), waitersText(lock)];
  const losses = state.losses.length === 0 ? '' : `LOST BEFORE\n${whyText(state, nowMs)}`;
  return joinParagraphs([...paragraphs, losses]);
}

/** The columns to drop, in this order, if the terminal is too narrow. */
const OPTIONAL_COLUMNS = ['SESSION', 'FROM', 'FLOW', 'DELAY', 'LEASE', 'HOLDS TOKEN', 'LABEL'];

const HOLDER_HEADINGS = [
  'HOLDER',
  'MODE',
  'TOKEN',
  'HELD',
  'LEASE',
  'LEASE LEFT',
  'DELAY',
  'FLOW',
  'FROM',
  'SESSION',
  'LABEL',
];

export function holdersText(lock: LockInfo): string {
  const { holders, holderCount } = lock;
  const more = holderCount - holders.length;
  const text = fittedTable([HOLDER_HEADINGS, ...holders.map((holder) => holderRow(holder, lock))], OPTIONAL_COLUMNS);
  return more > 0 ? `${text}\nand ${more} more` : text;
}

function holderRow(holder: LockHolder, lock: LockInfo): string[] {
  const { token, heldMs, leaseMs, delayMs, flow, from, session, label } = holder;
  return [
    holderName(holder),
    modeText(holder, lock),
    `${token}`,
    timeText(heldMs),
    leaseMs === null ? '-' : timeText(leaseMs),
    leaseText(holder),
    delayMs === 0 ? '-' : timeText(delayMs),
    flowText(flow),
    from ?? '-',
    orDash(session),
    shownText(label),
  ];
}

const WAITER_HEADINGS = ['', 'WAITS', 'MODE', 'FOR', 'HOLDS TOKEN', 'FLOW', 'FROM', 'SESSION', 'LABEL'];

function waitersText(lock: LockInfo): string {
  const { waiters, waiterCount } = lock;
  if (waiterCount === 0) return 'no waiters';
  const more = waiterCount - waiters.length;
  const rows = waiters.map((waiter, at) => waiterRow(waiter, at, lock));
  const text = fittedTable([WAITER_HEADINGS, ...rows], OPTIONAL_COLUMNS);
  return more > 0 ? `${text}\nand ${more} more (${waiterCount} in total)` : text;
}

function waiterRow(waiter: LockWaiter, at: number, lock: LockInfo): string[] {
  const { name, waitedMs, holds, flow, from, session, label } = waiter;
  return [
    `${at + 1}.`,
    shownText(name),
    modeText(waiter, lock),
    timeText(waitedMs),
    holds === null ? '-' : `${holds}`,
    flowText(flow),
    from ?? '-',
    session,
    shownText(label),
  ];
}

export function whyText(state: LockState, nowMs: number): string {
  const known = `the loss history of partition ${state.partition} covers the last ${timeText(state.lossesKnownMs)}`;
  if (state.losses.length === 0) return `no loss is recorded for ${keyText(state)}; ${known}`;
  return [...state.losses.map((loss) => lossText(loss, nowMs)), `(${known})`].join('\n');
}
