/**
 * Lists the options that running nodes compare (H25), with the effect of a difference and its fix. The options that a
 * login or the bootstrap rejects are in connection/peer-hello.ts and control/bootstrap-set.ts.
 */
import type { MapSettings } from '../../cluster/cluster-map.ts';
import { REPLACE_AFTER_MS } from '../../cluster/healing.ts';
import { NO_STORE } from '../../durable/store-url.ts';
import type { AnnouncedOptions } from '../../protocol/options-codec.ts';
import type { NodeContext } from '../context.ts';

export interface ComparedOption {
  readonly option: string;
  /** What can happen while the nodes differ. */
  readonly effect: string;
  readonly fix: string;
  /** True if the nodes exchange a fingerprint in place of the value, which is then never shown. */
  readonly isSecret?: true;
  /** True if a brief difference is normal, so that only a lasting one is logged. */
  readonly maySettle?: true;
  /** Returns true if the cluster has a setting that overrides the option on every node. */
  readonly isOverridden?: (settings: MapSettings) => boolean;
}

const SAME_VALUE = 'restart the nodes one at a time with the same value';
const COMMANDER_DECIDES = 'the value that applies changes with the commander';

export const COMPARED_OPTIONS: readonly ComparedOption[] = [
  {
    option: 'store',
    effect: 'writes may not be stored, and a new cluster does not serve',
    fix: 'give every node except witnesses the same type of store',
  },
  {
    option: 'store-mode',
    effect: 'the cluster retains its previous mode, and a new cluster does not serve',
    fix: SAME_VALUE,
  },
  {
    option: 'secret-file',
    effect: 'one node cannot log in to the other',
    fix: 'follow the steps of a rotation, in which every node accepts both secrets (--accept-secret-file)',
    isSecret: true,
  },
  {
    option: 'session-key-file',
    effect: 'users lose their locks when they move between these nodes, as in a restart or a failover',
    fix: 'give every node the same session key, which is the secret on a node without this option',
    isSecret: true,
  },
  {
    option: 'users',
    effect: 'a user that one node rejects loses its locks and cannot write after a failover to that node',
    fix: 'copy the same users file to every node',
    isSecret: true,
    maySettle: true,
  },
  { option: 'audit-prefix', effect: 'some writes are missing from the audit trail', fix: SAME_VALUE, isSecret: true },
  { option: 'reads', effect: 'the default read mode of a key changes with its primary', fix: SAME_VALUE },
  { option: 'hot-copy', effect: 'the maximum age of a cached read changes with the primary', fix: SAME_VALUE },
  { option: 'deadlock-period', effect: COMMANDER_DECIDES, fix: SAME_VALUE },
  { option: 'deadlock-after', effect: COMMANDER_DECIDES, fix: SAME_VALUE },
  {
    option: 'eviction',
    effect: 'the cluster starts to evict keys when a node with lru or ttl becomes the commander',
    fix: 'choose the value with: keyval cluster settings eviction=VALUE',
    isOverridden: ({ eviction }) => eviction !== undefined,
  },
  {
    option: 'replace-after',
    effect: COMMANDER_DECIDES,
    fix: 'choose the value with: keyval cluster settings replace-after=DURATION',
    isOverridden: ({ replaceAfterMs }) => replaceAfterMs !== 0,
  },
];

/**
 * Two URLs may or may not lead to the same database, so the nodes do not compare them. Each node looks for the other's
 * heartbeat row in its own database instead.
 */
export const OTHER_DATABASE: ComparedOption = {
  option: 'store',
  effect: 'the nodes use different databases, so neither database holds all writes',
  fix: 'point every node to the same PostgreSQL database and schema',
  maySettle: true,
};

export const SQLITE = 'sqlite';

/**
 * Returns the values of this node's compared options, except the credentials. A witness omits those that concern keys.
 */
export function plainOptionsOf({ settings, ports, audit }: NodeContext): AnnouncedOptions {
  const common = {
    'audit-prefix': audit.fingerprint,
    'deadlock-period': `${settings.deadlockPeriodMs}ms`,
    'deadlock-after': `${settings.deadlockAfterMs}ms`,
    eviction: settings.own.eviction ?? 'none',
    'replace-after': `${settings.own.replaceAfterMs ?? REPLACE_AFTER_MS}ms`,
  };
  if (settings.isWitness) return common;
  // A default follows the other nodes, so it conflicts with nothing (S39).
  const { isDefaultStore, storeMode } = settings;
  const type = ports.store === undefined ? NO_STORE : ports.store.kind === 'local' ? SQLITE : 'postgres';
  const store = {
    ...(!isDefaultStore && { store: type }),
    ...(ports.store && storeMode && { 'store-mode': storeMode }),
  };
  return { ...store, reads: settings.reads, 'hot-copy': `${settings.hotCopyMs}ms`, ...common };
}
