/** The settings that `keyval cluster settings` changes: what each may be, and how it is shown. A later one is a line more here. */

import { durationMsOf } from '../../base/quantities.ts';
import type { ClusterSummary, SettingsChange } from '../../protocol/cluster-facts.ts';
import { usage } from '../shared/values.ts';

const MS_PER_SECOND = 1000;

type Settings = ClusterSummary['settings'];

interface ClusterSetting {
  /** As it is typed: NAME=VALUE. */
  readonly name: string;
  /** After the name and 'is'. */
  readonly rule: string;
  readonly summary: string;
  /** Null: that is no value of it. */
  change(value: string): SettingsChange | null;
  shown(settings: Settings): string;
  /** Where its value comes from. */
  origin(settings: Settings): string;
}

function oneOf<T extends string>(
  choices: readonly T[],
  change: (value: T) => SettingsChange,
): ClusterSetting['change'] {
  return (value) => (choices.includes(value as T) ? change(value as T) : null);
}

/** It follows the membership as long as nobody has asked for anything. */
function askedOrNot(name: string): ClusterSetting['origin'] {
  return ({ asked = [] }) => (asked.includes(name) ? 'asked for' : 'as the number of members has it');
}

export const clusterSettings: readonly ClusterSetting[] = [
  {
    name: 'min',
    rule: 'a number from 1, or auto',
    summary: 'the least copies that must hold a write',
    change: (value) => {
      if (value === 'auto') return { min: value };
      return /^[1-9]\d{0,2}$/.test(value) ? { min: Number(value) } : null;
    },
    shown: ({ min }) => `${min}`,
    origin: askedOrNot('min'),
  },
  {
    name: 'on-loss',
    rule: 'stop, empty, load or auto',
    summary: 'what becomes of partitions whose every copy is gone',
    change: oneOf(['stop', 'empty', 'load', 'auto'], (onLoss) => ({ onLoss })),
    shown: ({ onLoss }) => onLoss,
    origin: (settings) => (settings.onLoss === 'load' ? 'there is a store' : askedOrNot('on-loss')(settings)),
  },
  {
    name: 'replace-after',
    rule: 'a time from 1s, or auto',
    summary: 'how long a node may be away before others take over what it kept',
    change: (value) => {
      if (value === 'auto') return { replaceAfterMs: value };
      const replaceAfterMs = durationMsOf(value);
      return replaceAfterMs !== null && replaceAfterMs >= MS_PER_SECOND ? { replaceAfterMs } : null;
    },
    shown: ({ replaceAfterMs }) => (replaceAfterMs === undefined ? '-' : `${replaceAfterMs / MS_PER_SECOND}s`),
    origin: ({ asked = [] }) => (asked.includes('replace-after') ? 'asked for' : 'the usual time'),
  },
  {
    name: 'primaries',
    rule: 'together or spread',
    summary: 'one primary for all that the same nodes keep, which takes half of the messages, or as many for each node',
    change: oneOf(['together', 'spread'], (primaries) => ({ primaries })),
    shown: ({ primaries = 'spread' }) => primaries,
    origin: () => '',
  },
  {
    name: 'replicas',
    rule: 'a number from 1',
    summary: 'the copies of each key',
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
];

/** @throws KeyvalError KV_USAGE naming what there is */
export function changeIn(operand: string): SettingsChange {
  const [, name = '', value = ''] = /^\s*([^=]*?)\s*=\s*(.*?)\s*$/.exec(operand.toLowerCase()) ?? [];
  const setting = clusterSettings.find((one) => one.name === name);
  if (setting === undefined) {
    const known = clusterSettings.map((one) => `${one.name} (${one.rule})`).join(', ');
    throw usage(`'${operand}' changes no setting; write NAME=VALUE: ${known}`);
  }
  const change = setting.change(value);
  if (change === null) throw usage(`${name} is ${setting.rule}, not '${value}'`);
  return change;
}
