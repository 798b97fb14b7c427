/**
 * The list of warnings that `keyval status`, `keyval cluster status`, `GET /status` and the dashboard share. They
 * follow from the cluster map and the nodes' reports, and each says what is wrong and what to do.
 */

import { counted } from '../../base/counted.ts';
import { QUOTA_NEARLY_FULL_SHARE } from '../../base/quota-shares.ts';
import {
  criticalZoneText,
  EXCESS_WRITES_FIX,
  excessWritesText,
  fileLimitText,
  lowDiskText,
  type MemoryProblem,
  memoryProblems,
  NO_STORE_WARNING,
  optionProblems,
  redisProblems,
  STUCK_LOCK_FIX,
  sickProblems,
  stuckLockText,
  type UpNode,
  upgradeLines,
} from '../../client/admin/health.ts';
import {
  type Severity,
  WARNING_SEVERITIES,
  type WarningCode,
  type WarningDocument,
} from '../../documents/status-json.ts';
import type { ClusterSummary, NodeInCluster } from '../../protocol/cluster-facts.ts';
import { placementFindings, reliefFor } from './placement-warnings.ts';

/** A store whose oldest unwritten change is older than this is reported as lagging. */
const STORE_LAG_MS = 10_000;
const SEVERITY_ORDER: readonly Severity[] = ['critical', 'warning', 'info'];

export const FREE_MEMORY =
  'Delete keys, add a node, or restart the nodes one at a time with a higher `--max-memory`. `keyval usage` shows which prefixes use the memory. For a cache, give the keys a TTL and run `keyval cluster settings eviction=lru`.';
const FREE_ARENA =
  'Delete keys or add nodes, because a higher `--max-memory` does not raise the capacity for keys and small values. `keyval usage` shows which prefixes use the memory. For a cache, give the keys a TTL and run `keyval cluster settings eviction=lru`.';
const RESTART_DOWN_NODES = 'Restart the nodes that are down, or add a node in their place.';
const LOAD_LOST_PARTITIONS =
  'If they cannot return, run `keyval cluster load`. If all nodes are up, `keyval status` shows what the partitions wait for.';
const EMPTY_LOST_PARTITIONS =
  'Otherwise, `keyval cluster settings on-loss=empty` restarts the partitions without their keys, and you can then restore a backup.';
const MEMORY_ACTIONS: Readonly<Record<MemoryProblem['code'], string>> = {
  'memory-high': FREE_MEMORY,
  'memory-full': FREE_MEMORY,
  'memory-lacking':
    'The cluster moves these partitions to a node that has the memory. If the warning stays, no node has: add a node, raise `--max-memory` or delete keys.',
  'memory-rejections': 'If the number keeps growing, delete keys or raise `--max-memory`.',
};

export interface ClusterReports {
  /** The summary of the cluster map, or null if there is no map yet. */
  readonly summary: ClusterSummary | null;
  /** The nodes that have reported their status. */
  readonly nodes: readonly UpNode[];
  /** The addresses of the witnesses, which need no store. */
  readonly witnesses?: readonly string[];
  /** The nodes' protocol versions, which default to those in `nodes`. */
  readonly versions?: readonly Pick<NodeInCluster, 'address' | 'protocolVersion'>[];
  readonly unixMs: number;
}

/** Returns the warnings, the most severe first. */
export function clusterWarnings(reports: ClusterReports): WarningDocument[] {
  const { summary, nodes, unixMs } = reports;
  // The advice for a cluster that cannot load its keys would harm the original of a clone.
  const isClone = ({ address, clones, partitions }: UpNode): boolean =>
    partitions.serving === 0 && clones?.some((one) => one.address === address) === true;
  if (nodes.length > 0 && nodes.every(isClone)) return cloneWarnings(nodes);
  return sortBySeverity([
    ...nodes.flatMap(lockWarnings),
    ...quotaWarnings(nodes),
    ...nodes.flatMap((facts) => [
      ...memoryWarnings(facts, reports),
      ...directoryWarnings(facts),
      ...storeWarnings(facts),
      ...certificateWarnings(facts, unixMs),
      ...authorityWarnings(facts, unixMs),
      ...clientCertificateWarnings(facts, unixMs),
      ...diskWarnings(facts),
      ...fileLimitWarnings(facts),
      ...redisWarnings(facts),
    ]),
    ...(summary === null ? [] : sickProblems(summary)).map(({ address, isAside, text, fix }) =>
      warning(isAside ? 'node-set-aside' : 'node-late', address, `${text}.`, toSentence(fix)),
    ),
    ...optionProblems(nodes).map(({ node, text, fix }) =>
      warning('option-mismatch', node, `The option ${text}.`, toSentence(fix)),
    ),
    ...(summary === null ? [] : partitionWarnings(summary, reports)),
    ...nodes
      .flatMap(({ placement }) => (placement ? placementFindings(placement) : []))
      .map(([code, message, action]) => warning(code, null, message, action)),
    ...cloneWarnings(nodes),
    ...(summary === null ? [] : holdWarnings(summary, nodes)),
    ...setupWarnings(reports),
    ...durabilityWarnings(reports),
  ]);
}

export function sortBySeverity(found: readonly WarningDocument[]): WarningDocument[] {
  return SEVERITY_ORDER.flatMap((severity) => found.filter((one) => one.severity === severity));
}

export function warning(code: WarningCode, node: string | null, message: string, action: string): WarningDocument {
  return { code, severity: WARNING_SEVERITIES[code], node, message, action };
}

export function toSentence(text: string): string {
  return `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;
}

function memoryWarnings(facts: UpNode, { summary, nodes }: ClusterReports): WarningDocument[] {
  const { endpoint, address, memory } = facts;
  const isAnyDown = (summary?.members.down ?? 0) > 0;
  const relief = reliefFor(nodes.find(({ placement }) => placement)?.placement, address, isAnyDown);
  const actionFor = (code: MemoryProblem['code']): string => {
    if (code === 'memory-lacking' && isAnyDown) return RESTART_DOWN_NODES;
    if (relief !== null && (code === 'memory-high' || code === 'memory-full' || code === 'memory-lacking'))
      return relief;
    return memory.arenaShare === undefined ? MEMORY_ACTIONS[code] : FREE_ARENA;
  };
  return memoryProblems(facts).map(({ code, text }) => warning(code, endpoint, `${text}.`, actionFor(code)));
}

/** Returns one warning for each nearly full quota, about the node with the most unevictable bytes. */
function quotaWarnings(nodes: readonly UpNode[]): WarningDocument[] {
  const nearlyFull = nodes
    .flatMap(({ endpoint, quotas = [] }) =>
      quotas.map(({ prefix, unevictableBytes, quotaBytes }) => ({
        endpoint,
        prefix,
        share: unevictableBytes / quotaBytes,
      })),
    )
    .filter(({ share }) => share >= QUOTA_NEARLY_FULL_SHARE);
  const action =
    'Delete keys with that prefix, or raise its quota with `keyval policy set PREFIX quota=SIZE`. `keyval usage PREFIX` shows what fills it, except the previous values of a history, which count too. For a cache, give the keys a TTL and run `keyval policy set PREFIX eviction=lru`.';
  return [...Map.groupBy(nearlyFull, ({ prefix }) => prefix).values()].map((group) => {
    const { endpoint, prefix, share } = group.reduce((fullest, one) => (one.share > fullest.share ? one : fullest));
    const message = `Keys that cannot be evicted use ${Math.floor(100 * share)} % of the quota of the prefix ${JSON.stringify(prefix)} on ${endpoint}; its writes are rejected at the quota.`;
    return warning('quota-nearly-full', endpoint, message, action);
  });
}

function dataNodesOf({ nodes, witnesses = [] }: ClusterReports): UpNode[] {
  return nodes.filter(({ endpoint }) => !witnesses.includes(endpoint));
}

/** Returns whether a data node writes to the cluster's store, or null if no data node has reported. */
function usesStore(reports: ClusterReports): boolean | null {
  const dataReports = dataNodesOf(reports);
  return dataReports.length === 0 ? null : dataReports.some(({ store }) => store !== undefined && store.mode !== 'off');
}

function partitionWarnings(summary: ClusterSummary, reports: ClusterReports): WarningDocument[] {
  const { lost, withoutPrimary, belowMin, incomplete, copying } = summary.partitions;
  const have = (count: number): string => counted(count, 'partition has', 'partitions have');
  const found: WarningDocument[] = [];
  const add = (code: WarningCode, message: string, action: string): void =>
    void found.push(warning(code, null, message, action));
  if (lost > 0)
    add(
      'partitions-lost',
      `${have(lost)} lost all replicas.`,
      `If nodes are down, start them; \`keyval cluster partitions --lost\` shows where the partitions were hosted. ${
        usesStore(reports) === false ? EMPTY_LOST_PARTITIONS : LOAD_LOST_PARTITIONS
      }`,
    );
  if (withoutPrimary > 0)
    add(
      'partitions-unavailable',
      `${have(withoutPrimary)} no primary.`,
      'Restart the nodes that are down. If all nodes are up, `keyval status` shows what the partitions wait for.',
    );
  if (belowMin > 0)
    add(
      'partitions-unavailable',
      `${have(belowMin)} too few in-sync replicas to accept writes (the minimum is ${summary.settings.min}).`,
      copying > 0
        ? 'Writes resume when the replicas that are catching up have finished. Restart the nodes that are down.'
        : 'Restart the nodes that are down, or accept fewer replicas with `keyval cluster settings min=N`.',
    );
  if (incomplete > 0)
    add(
      'under-replicated',
      `${have(incomplete)} fewer in-sync replicas than configured.`,
      copying > 0
        ? `Wait for ${counted(copying, 'replica')} to catch up before you stop another node.`
        : summary.members.down === 0 && summary.sick !== undefined
          ? 'Repair or replace the nodes that are set aside.'
          : 'Restart or replace the nodes that are down, and stop no other node until then.',
    );
  return found;
}

function storeWarnings(facts: UpNode): WarningDocument[] {
  const { endpoint, store } = facts;
  if (store === undefined) return [];
  const found: WarningDocument[] = [];
  const add = (code: WarningCode, message: string, action: string): void =>
    void found.push(warning(code, endpoint, message, action));
  if (store.failure !== null)
    add(
      'store-failing',
      `${endpoint} cannot use its store: ${store.failure}.`,
      'Repair the database or its disk. Do not stop all nodes until the store has caught up.',
    );
  else if (facts.isJoining) return [];
  else if (store.mode === 'off' || store.pendingSwitch !== undefined)
    add(
      'store-unused',
      store.pendingSwitch === undefined
        ? `${endpoint} does not write to a durable store, although one is configured.`
        : `${endpoint} continues with its previous store: ${store.pendingSwitch}.`,
      'Give every data node the same store options.',
    );
  else if (store.lagMs > STORE_LAG_MS)
    add(
      'store-lag',
      `The store of ${endpoint} is ${Math.floor(store.lagMs / 1000)} s behind.`,
      "Check the database's load and disk, or write less. The newer changes exist only in memory.",
    );
  if (store.refusedRows > 0)
    add(
      'store-rejects-rows',
      `The database of ${endpoint} rejects ${counted(store.refusedRows, 'key')}, which only the nodes' memory holds.`,
      'Overwrite or delete the keys, which `keyval status` lists with the store.',
    );
  const excess = excessWritesText(facts);
  if (excess !== null) add('store-excess-writes', toSentence(excess), toSentence(EXCESS_WRITES_FIX));
  return found;
}

function certificateWarnings({ endpoint, certificate }: UpNode, unixMs: number): WarningDocument[] {
  if (!certificate?.expiresSoon) return [];
  const message = `The TLS certificate of ${endpoint} ${expiryText(certificate.expiresAtMs, unixMs)}.`;
  const action = 'Replace the certificate and key files. The node loads them without a restart.';
  return [warning('certificate-expiring', endpoint, message, action)];
}

function authorityWarnings({ endpoint, certificate }: UpNode, unixMs: number): WarningDocument[] {
  if (!certificate?.authority?.expiresSoon) return [];
  const { subject, expiresAtMs } = certificate.authority;
  const message = `The CA '${subject}' in the TLS certificate chain of ${endpoint} ${expiryText(expiresAtMs, unixMs)}.`;
  const action =
    'New connections need a valid chain. Make all nodes and clients trust a new CA, then replace the certificates with ones that it has issued. If an intermediate CA was renewed with the same key, replace its copies in `--tls-cert` and `--tls-ca` instead.';
  return [warning('ca-expiring', endpoint, message, action)];
}

function clientCertificateWarnings({ endpoint, certificate }: UpNode, unixMs: number): WarningDocument[] {
  if (certificate?.expiringClients === undefined) return [];
  const { count, expiresAtMs } = certificate.expiringClients;
  const which = count === 1 ? 'A client certificate' : `The first of ${count} expiring client certificates`;
  const message = `${which} that ${endpoint} has accepted ${expiryText(expiresAtMs, unixMs)}.`;
  const action =
    "Search the node's log for 'TLS client certificate expires soon', which names the client. Renew its certificate, and restart the client so that the node sees the new one.";
  return [warning('client-certificate-expiring', endpoint, message, action)];
}

function expiryText(expiresAtMs: number, unixMs: number): string {
  return `${expiresAtMs > unixMs ? 'expires' : 'expired'} at ${new Date(expiresAtMs).toISOString()}`;
}

function directoryWarnings({ endpoint, isStateDirectoryMissing }: UpNode): WarningDocument[] {
  if (!isStateDirectoryMissing) return [];
  const message = `The state directory (--data) of ${endpoint} has vanished: it was deleted, emptied or replaced.`;
  const action =
    'Run `keyval backup` now. If the directory was moved, move it back. Otherwise restart one affected node at a time with a new directory, and wait until it is ready.';
  return [warning('state-directory-missing', endpoint, message, action)];
}

function diskWarnings(facts: UpNode): WarningDocument[] {
  const text = lowDiskText(facts);
  const action = "Free some space, or enlarge the disk or the quota. Do not delete the node's own files.";
  return text === null ? [] : [warning('disk-low', facts.endpoint, `${text}.`, action)];
}

function fileLimitWarnings(facts: UpNode): WarningDocument[] {
  const text = fileLimitText(facts);
  const action = 'Raise `ulimit -n` above twice `--max-connections`, or lower that option, and restart the node.';
  return text === null ? [] : [warning('file-limit-low', facts.endpoint, toSentence(text), action)];
}

function lockWarnings({ endpoint, stuckLocks = [] }: UpNode): WarningDocument[] {
  return stuckLocks.map((lock) =>
    warning('lock-stuck', endpoint, toSentence(stuckLockText(lock)), toSentence(STUCK_LOCK_FIX)),
  );
}

function redisWarnings(facts: UpNode): WarningDocument[] {
  return redisProblems(facts).map(({ code, text, fix }) => warning(code, facts.endpoint, `${text}.`, toSentence(fix)));
}

function cloneWarnings(nodes: readonly UpNode[]): WarningDocument[] {
  const originals = new Map(nodes.flatMap(({ clones = [] }) => clones.map((one) => [one.address, one.original])));
  const action =
    'The clone exits by itself. To add its machine as a new node, move its state directory (`--data`) and any other SQLite store aside. This warning ends an hour after its last attempt.';
  return [...originals].map(([address, original]) => {
    const clone = address === original ? 'A second process with the same address' : address;
    const message = `${clone} was started with a copy of the state directory of ${original}.`;
    return warning('node-cloned', original, message, action);
  });
}

function holdWarnings({ holds = [], clusterVersion }: ClusterSummary, nodes: readonly UpNode[]): WarningDocument[] {
  const remove = 'restart these nodes one at a time without the option (KEYVAL_HOLD_VERSION)';
  const isUpgradeHeld = nodes.some(({ protocol }) => protocol > clusterVersion);
  const action = isUpgradeHeld
    ? `You can still return to a release with protocol version ${clusterVersion}. To make the upgrade final, ${remove}.`
    : `The nodes can no longer return to a release with a lower protocol version. To let the next upgrade finish by itself, ${remove}.`;
  return [...Map.groupBy(holds, ({ version }) => version)].map(([version, group]) => {
    const hold = `--hold-version ${version} on ${group.map(({ address }) => address).join(', ')}`;
    const [code, effect]: [WarningCode, string] =
      version < clusterVersion
        ? ['hold-too-low', 'cannot lower it, but keeps it from rising']
        : ['version-held', `keeps it from rising above ${version}`];
    return warning(code, null, `The cluster version is ${clusterVersion}, and ${hold} ${effect}.`, action);
  });
}

function setupWarnings({ summary, nodes, versions }: ClusterReports): WarningDocument[] {
  const remedy = 'If a third zone is down, restore it. Otherwise, add a witness in a third zone.';
  const found = (summary?.criticalZones ?? []).map((zone) =>
    warning('critical-zone', null, toSentence(criticalZoneText(zone)), remedy),
  );
  const reported = nodes.map(({ endpoint, protocol }) => ({ address: endpoint, protocolVersion: protocol }));
  const upgrade = upgradeLines(summary, versions ?? reported)
    .map(toSentence)
    .join(' ');
  if (summary !== null && upgrade !== '') {
    const action = 'Upgrade the remaining nodes one at a time, and wait for all replicas to be in sync after each.';
    found.push(warning('upgrade-in-progress', null, upgrade, action));
  }
  return found;
}

/** Returns the warnings about settings with which acknowledged writes can be lost, or one stopped node stops writes. */
function durabilityWarnings(reports: ClusterReports): WarningDocument[] {
  const { summary } = reports;
  const found: WarningDocument[] = [];
  // A node does not know the cluster's store until it has joined.
  const dataReports = dataNodesOf(reports).filter(({ isJoining }) => !isJoining);
  const reasons = [...new Set(dataReports.flatMap(({ notDurableBecause }) => notDurableBecause ?? []))];
  const why = reasons.map(toSentence).join(' ');
  if (dataReports.length > 0 && dataReports.every(({ store }) => store === undefined)) {
    const fix =
      'If the keys must survive that, give every node a state directory, and restart it without `--store none` and `--on-loss empty`.';
    found.push(warning('no-store', null, NO_STORE_WARNING, why || fix));
  } else if (why !== '')
    found.push(warning('not-durable-yet', null, 'A crash of all nodes can still lose acknowledged writes.', why));
  else if (summary?.settings.onLoss === 'empty' && usesStore(reports)) {
    const message = 'The setting on-loss is empty, so a restart of all nodes deletes the keys from the store.';
    found.push(
      warning('store-not-loaded', null, message, 'To retain them, run `keyval cluster settings on-loss=load`.'),
    );
  }
  if (summary === null) return found;
  const { min, replicas, asked } = summary.settings;
  const dataNodes = summary.members.total - summary.members.witnesses;
  if (dataNodes === 2 && (min === 2 || summary.members.witnesses === 0)) {
    const message = 'The cluster needs both data nodes, so stopping one of them stops reads, writes and locks.';
    const action =
      summary.members.witnesses === 0
        ? 'Add a third data node.'
        : 'Add a third data node. Alternatively, `keyval cluster settings min=1` lets one node continue, but the loss of its disk can then lose acknowledged writes.';
    found.push(warning('both-nodes-needed', null, message, action));
  }
  if (dataNodes > 2 && replicas > 1 && min === 1 && asked.includes('min')) {
    const message = `The setting min is 1 although there are ${dataNodes} data nodes, so the loss of one node can lose acknowledged writes.`;
    found.push(warning('min-low', null, message, 'Run `keyval cluster settings min=auto`.'));
  }
  return found;
}
