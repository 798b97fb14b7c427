/** `keyval cluster settings` shows the cluster-wide settings and changes them at run time. */
import { ExitCode } from '../../errors.ts';
import type { ClusterSummary } from '../../protocol/cluster-facts.ts';
import { printReport } from '../shared/output.ts';
import { table } from '../shared/table.ts';
import { usage } from '../shared/values.ts';
import type { Action } from './action.ts';
import { clusterSettings, parseSettingChange } from './setting-table.ts';
import { bestView } from './status.ts';

const summaries = clusterSettings.map(({ name, rule, summary }) => `  ${name} (${rule}): ${summary}`).join('.\n\n');

export const settingsAction: Action = {
  name: 'settings',
  synopsis: 'settings [NAME=VALUE]',
  summary: `show the cluster-wide settings, or change one. The value auto restores the default, which may depend on the number of members. The settings are:\n\n${summaries}`,
  options: [],
  takesOperand: true,
  check(_, operand) {
    if (operand !== '') parseSettingChange(operand);
  },
  async run({ client, format, operand }) {
    const admin = client.admin();
    const before = await summary();
    if (operand !== '') await admin.changeSettings(parseSettingChange(operand));
    const after = operand === '' ? before : await summary();
    const { settings, clusterVersion = 1 } = after;
    const warning = warningText(before, after, startsEmptying(before, after) && (await hasStore()));
    const text = [settingsText(after), warning].filter((part) => part !== '').join('\n\n');
    await printReport(format, { ...settings, clusterVersion }, text);
    return ExitCode.ok;

    /** The setting has already changed, so a failure to ask the nodes must not fail the command. */
    async function hasStore(): Promise<boolean> {
      const status = await client.status().catch(() => null);
      return status?.nodes.some((node) => node.state === 'up' && (node.store?.mode ?? 'off') !== 'off') ?? false;
    }

    async function summary(): Promise<ClusterSummary> {
      const cluster = bestView(await admin.views())?.cluster ?? null;
      if (cluster === null)
        throw usage(
          'the cluster has not been bootstrapped yet; run keyval cluster status to see what it is waiting for',
        );
      return cluster;
    }
  },
};

export function settingsText({ settings, partitions, clusterVersion = 1 }: ClusterSummary): string {
  const fixed = 'fixed at bootstrap';
  return table([
    ['SETTING', 'VALUE', ''],
    ...clusterSettings.map(({ name, shown, origin }) => [name, shown(settings), origin(settings)]),
    ['partitions', `${partitions.total}`, fixed],
    ['max-lease', `${settings.maxLeaseMs / 1000}s`, fixed],
    ['protocol', `${clusterVersion}`, 'supported by every member'],
  ]);
}

function startsEmptying(before: ClusterSummary, after: ClusterSummary): boolean {
  return after.settings.onLoss === 'empty' && before.settings.onLoss !== 'empty';
}

/** Returns warnings if a change of settings weakens durability, or an empty string if it does not. */
export function warningText(before: ClusterSummary, after: ClusterSummary, hasStore = false): string {
  const lines: string[] = [];
  const { min } = after.settings;
  if (min < before.settings.min) {
    const lost = min === 1 ? 'one node fails' : `${min} nodes fail at the same time`;
    lines.push(`min is lower than before (${before.settings.min}): an acknowledged write can be lost if ${lost}.`);
  }
  if (startsEmptying(before, after)) {
    lines.push('From now on, a partition that loses all replicas restarts empty without waiting for an operator.');
    if (hasStore || before.settings.onLoss === 'load')
      lines.push(
        'This cluster has a store, and a restart of all nodes now DELETES its keys. To undo this, set on-loss=load.',
      );
  }
  return lines.join('\n');
}
