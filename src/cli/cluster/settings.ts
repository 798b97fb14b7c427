/**
 * `keyval cluster settings` shows the cluster-wide settings and changes them at run time. To add a setting, add an
 * entry with its parser and display format to `clusterSettings`.
 */
import { EVICTION_POLICIES } from '../../base/eviction-policy.ts';
import { formatStoreMerge, parseStoreMerge, STORE_MERGE_RULE } from '../../base/merge-delay.ts';
import { parseDurationMs } from '../../base/quantities.ts';
import { usage } from '../../errors.ts';
import type { ClusterSummary, SettingsChange } from '../../protocol/cluster-facts.ts';
import type { Action } from '../shared/action-command.ts';
import { printReport } from '../shared/output.ts';
import { joinParagraphs, table } from '../shared/table.ts';
import { bestView } from './status.ts';

const MS_PER_SECOND = 1000;

type Settings = ClusterSummary['settings'];

interface ClusterSetting {
  /** The name of the setting, as typed in NAME=VALUE. */
  readonly name: string;
  /** A description of the valid values, which completes the sentence "NAME must be …". */
  readonly rule: string;
  readonly summary: string;
  /** Parses a value and returns the change to send to the cluster, or null if the value is invalid. */
  change(value: string): SettingsChange | null;
  shown(settings: Settings): string;
  /** Returns a note on where the current value comes from, such as an operator or a default. */
  origin?(settings: Settings): string;
}

function oneOf<T extends string>(
  choices: readonly T[],
  change: (value: T) => SettingsChange,
): ClusterSetting['change'] {
  return (value) => (choices.includes(value as T) ? change(value as T) : null);
}

/**
 * Returns the `origin` function for a setting that is derived from the number of members unless an operator has set it.
 */
function explicitOrDerived(name: string): (settings: Settings) => string {
  return ({ asked }) => (asked.includes(name) ? 'set explicitly' : 'derived from the number of members');
}

const clusterSettings: readonly ClusterSetting[] = [
  {
    name: 'min',
    rule: 'a positive integer or auto',
    summary: 'the minimum number of in-sync replicas that must hold a write',
    change: (value) => {
      if (value === 'auto') return { min: value };
      return /^[1-9]\d{0,2}$/.test(value) ? { min: Number(value) } : null;
    },
    shown: ({ min }) => `${min}`,
    origin: explicitOrDerived('min'),
  },
  {
    name: 'on-loss',
    rule: 'stop, empty, load or auto',
    summary: 'what to do when a partition loses all replicas',
    change: oneOf(['stop', 'empty', 'load', 'auto'], (onLoss) => ({ onLoss })),
    shown: ({ onLoss }) => onLoss,
    origin: (settings) =>
      settings.onLoss === 'load' ? 'a store is configured' : explicitOrDerived('on-loss')(settings),
  },
  {
    name: 'replace-after',
    rule: 'a duration of at least 1s, or auto',
    summary: 'how long a node may be down before its replicas are rebuilt on other nodes',
    change: (value) => {
      if (value === 'auto') return { replaceAfterMs: value };
      const replaceAfterMs = parseDurationMs(value);
      return replaceAfterMs !== null && replaceAfterMs >= MS_PER_SECOND ? { replaceAfterMs } : null;
    },
    shown: ({ replaceAfterMs }) => `${replaceAfterMs / MS_PER_SECOND}s`,
    origin: ({ asked }) => (asked.includes('replace-after') ? 'set explicitly' : 'default'),
  },
  {
    name: 'primaries',
    rule: 'together or spread',
    summary:
      'whether partitions on the same nodes share one primary, which halves the number of messages, or primaries are spread evenly',
    change: oneOf(['together', 'spread'], (primaries) => ({ primaries })),
    shown: ({ primaries }) => primaries,
  },
  {
    name: 'replicas',
    rule: 'a positive integer',
    summary: 'the number of replicas of each key',
    change: (value) => (/^[1-9]\d{0,2}$/.test(value) ? { replicas: Number(value) } : null),
    shown: ({ replicas }) => `${replicas}`,
  },
  {
    name: 'ttl-downtime',
    rule: 'count or pause',
    summary: 'whether TTLs keep running while the cluster is down and its keys exist only in the store',
    change: oneOf(['count', 'pause'], (ttlDowntime) => ({ ttlDowntime })),
    shown: ({ ttlDowntime }) => ttlDowntime,
  },
  {
    name: 'eviction',
    rule: 'none, lru or ttl',
    summary:
      'which keys with a TTL a node evicts near its memory limit: the least recently used (lru, for caches) or those closest to expiry (ttl)',
    change: oneOf(EVICTION_POLICIES, (eviction) => ({ eviction })),
    shown: ({ eviction }) => eviction,
  },
  {
    name: 'store-merge',
    rule: STORE_MERGE_RULE,
    summary:
      'when a SQLite store merges its change log into the tables that SQL readers see: once the log is large (size, which writes least), or within a delay',
    change: (value) => {
      const storeMergeMs = parseStoreMerge(value);
      return storeMergeMs === null ? null : { storeMergeMs };
    },
    shown: ({ storeMergeMs, mergesBySize }) => formatStoreMerge(mergesBySize ? 'size' : storeMergeMs),
  },
  {
    name: 'slow-nodes',
    rule: 'set-aside, warn or ignore',
    summary: 'what to do about a node that replies much later than the others',
    change: oneOf(['set-aside', 'warn', 'ignore'], (slowNodes) => ({ slowNodes })),
    shown: ({ slowNodes }) => slowNodes,
  },
];

/**
 * Parses a NAME=VALUE operand into a change of the cluster settings.
 * @throws KeyvalError KV_USAGE if the name or the value is invalid. The message lists the valid choices.
 */
export function parseSettingChange(operand: string): SettingsChange {
  const [, name = '', value = ''] = /^\s*([^=]*?)\s*=\s*(.*?)\s*$/.exec(operand.toLowerCase()) ?? [];
  const setting = clusterSettings.find((one) => one.name === name);
  if (setting === undefined) {
    const known = clusterSettings.map((one) => `${one.name} (${one.rule})`).join(', ');
    throw usage(`invalid setting '${operand}'; expected NAME=VALUE with one of these names: ${known}`);
  }
  const change = setting.change(value);
  if (change === null) throw usage(`${name} must be ${setting.rule}, got '${value}'`);
  return change;
}

const summaries = clusterSettings.map(({ name, rule, summary }) => `  ${name} (${rule}): ${summary}`).join('.\n\n');

export const settingsAction: Action = {
  name: 'settings',
  synopsis: 'settings [NAME=VALUE] [--force]',
  summary: `show the cluster-wide settings, or change one. The value auto restores the default, which may depend on the number of members. The settings are:\n\n${summaries}`,
  options: ['force'],
  takesOperand: true,
  check(_, operand) {
    if (operand !== '') parseSettingChange(operand);
  },
  async run({ client, values, format, operand }) {
    const admin = client.admin();
    const before = await summary();
    if (operand !== '') await admin.changeSettings(parseSettingChange(operand), { force: values.flag('force') });
    const after = operand === '' ? before : await summary();
    const { settings, clusterVersion } = after;
    const warning = warningText(before, after, startsEmptying(before, after) && (await hasStore()));
    await printReport(format, { ...settings, clusterVersion }, joinParagraphs([settingsText(after), warning]));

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

export function settingsText({ settings, partitions, clusterVersion, holds = [] }: ClusterSummary): string {
  const holders = holds.filter(({ version }) => version <= clusterVersion).map(({ address }) => address);
  const fixed = 'fixed at bootstrap';
  return table([
    ['SETTING', 'VALUE', ''],
    ...clusterSettings.map(({ name, shown, origin }) => [name, shown(settings), origin?.(settings) ?? '']),
    ['partitions', `${partitions.total}`, fixed],
    ['max-lease', `${settings.maxLeaseMs / 1000}s`, fixed],
    [
      'protocol',
      `${clusterVersion}`,
      holders.length > 0 ? `held by ${holders.join(', ')}` : 'supported by every member',
    ],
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
