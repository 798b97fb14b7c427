/**
 * The settings that `keyval cluster settings` can change, with the parser and display format of each. To add a setting,
 * add an entry to `clusterSettings`.
 */

import { EVICTION_POLICIES } from '../../base/eviction-policy.ts';
import { parseDurationMs } from '../../base/quantities.ts';
import type { ClusterSummary, SettingsChange } from '../../protocol/cluster-facts.ts';
import { usage } from '../shared/values.ts';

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
  origin(settings: Settings): string;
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
function explicitOrDerived(name: string): ClusterSetting['origin'] {
  return ({ asked = [] }) => (asked.includes(name) ? 'set explicitly' : 'derived from the number of members');
}

export const clusterSettings: readonly ClusterSetting[] = [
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
    shown: ({ replaceAfterMs }) => (replaceAfterMs === undefined ? '-' : `${replaceAfterMs / MS_PER_SECOND}s`),
    origin: ({ asked = [] }) => (asked.includes('replace-after') ? 'set explicitly' : 'default'),
  },
  {
    name: 'primaries',
    rule: 'together or spread',
    summary:
      'whether partitions on the same nodes share one primary, which halves the number of messages, or primaries are spread evenly',
    change: oneOf(['together', 'spread'], (primaries) => ({ primaries })),
    shown: ({ primaries = 'spread' }) => primaries,
    origin: () => '',
  },
  {
    name: 'replicas',
    rule: 'a positive integer',
    summary: 'the number of copies of each key',
    change: (value) => (/^[1-9]\d{0,2}$/.test(value) ? { replicas: Number(value) } : null),
    shown: ({ replicas }) => `${replicas}`,
    origin: () => '',
  },
  {
    name: 'ttl-downtime',
    rule: 'count or pause',
    summary: 'whether TTLs keep running while the cluster is down and its keys exist only in the store',
    change: oneOf(['count', 'pause'], (ttlDowntime) => ({ ttlDowntime })),
    shown: ({ ttlDowntime = 'pause' }) => ttlDowntime,
    origin: () => '',
  },
  {
    name: 'eviction',
    rule: 'none, lru or ttl',
    summary:
      'which keys with a TTL a node evicts near its memory limit: the least recently used (lru, for caches) or those closest to expiry (ttl)',
    change: oneOf(EVICTION_POLICIES, (eviction) => ({ eviction })),
    shown: ({ eviction = 'none' }) => eviction,
    origin: () => '',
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
