/** Draws the kind of a seed's run, and the layout, upgrade, settings and network of its cluster. */
import { SLOW_NODE_POLICIES } from '../../../src/cluster/cluster-map.ts';
import type { SettingsCommand } from '../../../src/cluster/commands.ts';
import { STORE_KINDS } from '../../../src/cluster/map-store.ts';
import { changeSettings } from '../../../src/cluster/settings-changes.ts';
import { majorityOf } from '../../../src/raft/quorum.ts';
import { DISK_LOSS_KINDS, type Fault } from '../../../src/testing/cluster/faults.ts';
import type { SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import type { ClusterSettings, LoadSettings } from '../../../src/testing/cluster/swarm.ts';
import { DEFAULT_STORE, type StoreOptions } from '../../../src/testing/store/machine-store.ts';
import { type Ingredient, ingredients } from '../combined/plan.ts';
import { ROUND_TRIPS_PER_TIMEOUT } from '../combined/side-client.ts';
import type { RunOptions } from '../scenario/scenario.ts';
import { commanderOf } from '../scenario/wholeness.ts';
import { type Draws, times } from './draws.ts';
import { drawLayout } from './layouts.ts';

/** The highest average round trip. With it, the slowest links approach the supported 500 ms. */
const ROUND_TRIP_MS_MAX = 360;
/** Without zones, this many initial members all vote (H14). */
const VOTERS = 5;
const POLL_MS = 500;

/** Completes `options` with the kind of run, its workload and its store. */
export function drawRun(draws: Draws, options: RunOptions): RunOptions {
  const kind = draws.pick('run', [
    ...times(5, ['faults']),
    ...times(4, ['combined']),
    ...times(2, ['lasting']),
    'drill',
  ]);
  const drill =
    kind === 'drill' ? draws.pick('drill', ['replace', 'zones', 'upgrade', 'outage', 'rollback', 'clone']) : null;
  const load = kind === 'faults' ? draws.pick('load', [...times(9, ['all']), 'popular', 'popular', 'locks']) : 'all';
  return {
    seconds: options.seconds ?? draws.pick('seconds', [3, 10, 10, 20, 20, 40]),
    load,
    store: drawStore(draws),
    coordination: load === 'all' && draws.pick('coordination', [false, false, false, true]),
    viaBalancer: drill === null && draws.pick('routing', [...times(7, ['direct']), 'balancer']) === 'balancer',
    hasLastingFaults: kind === 'lasting',
    ...(kind === 'combined' && { ingredients: drawIngredients(draws) }),
    ...(drill !== null && { drill }),
    ...options,
  };
}

/** Draws the store options. Most worlds have none, and so use the default store. */
function drawStore(draws: Draws): StoreOptions | null {
  if (draws.pick('store-options', [...times(3, ['default']), 'given', 'given']) === 'default') return DEFAULT_STORE;
  const kind = draws.pick('store', ['none', 'none', 'local', ...STORE_KINDS]);
  if (kind === 'none') return null;
  const mode = draws.pick('store-mode', ['behind', 'through']);
  const hasDefaultMode = mode === 'through' && draws.pick('store-mode-option', ['default', 'given']) === 'default';
  return { kind, mode, ...(hasDefaultMode && { hasDefaultMode }) };
}

/** Returns the ingredients from which a combined run chooses. Idle minutes are rare, because they take longest. */
function drawIngredients(draws: Draws): readonly Ingredient[] {
  return draws.pick('may-idle', [false, false, true]) ? ingredients : ingredients.filter((one) => one !== 'idle');
}

/**
 * Returns `chosen` with the layout, upgrade and bootstrap options of the seed's world. It retains the properties of the
 * machines, such as their memory, disks and socket buffers, which every seed chooses (testing/cluster/swarm.ts).
 */
export function drawCluster(draws: Draws, options: RunOptions, chosen: ClusterSettings): ClusterSettings {
  const { clusterMap, network, store, viaBalancer } = chosen;
  const layout = options.nodes === undefined ? drawLayout(draws) : { nodes: options.nodes };
  const replicas = draws.pick('replicas', [1, 2, 2, ...times(6, [3]), 4, 5, 7]);
  const drawnMin = draws.pick('min', [...times(4, ['auto']), 1, 2, 3]);
  const min = drawnMin === 'auto' ? null : Math.min(drawnMin, replicas);
  const isUpgraded = draws.pick('upgrade', ['rolling', ...times(3, ['none'])]) === 'rolling';
  const hold = isUpgraded ? draws.pick('hold', [...times(4, ['none']), 'one', 'all', 'bootstrap', 'rollback']) : 'none';
  const mayDiscover = layout.nodes > 1;
  const bootstrap = mayDiscover ? draws.pick('bootstrap', [...times(4, ['peers']), 'majority', 'all']) : 'peers';
  const isCareful = mayDiscover && !options.ingredients && draws.pick('operator', [false, false, true]);
  // A relayed request crosses two links, which together must stay within the supported round trip.
  // A round trip averages three times the delay (see `SimCluster.roundTripMs`).
  const delayMs = Math.min(drawRoundTripMs(draws), ROUND_TRIP_MS_MAX / (viaBalancer ? 2 : 1)) / 3;
  return {
    ...chosen,
    ...layout,
    partitions: draws.pick('partitions', [...times(5, [1]), ...times(4, [2]), ...times(4, [4]), 8, 8, 32]),
    replicas,
    isUpgraded,
    ...(hold !== 'none' && { hold }),
    isCareful,
    expect: { peers: 0, majority: majorityOf(layout.nodes), all: layout.nodes }[bootstrap],
    clusterMap: {
      ...clusterMap,
      own: { ...clusterMap.own, min, onLoss: isCareful || store ? null : 'empty' },
      minInSync: min ?? Math.min(2, replicas),
      onLoss: isCareful ? 'stop' : 'empty',
      reads: draws.pick('reads', ['strict', 'lease', 'lease']),
    },
    network: {
      quality: { ...network.quality, delayMs },
      // TCP's window and its patience grow with the round trip.
      roomBytes: Math.max(network.roomBytes, windowFor(delayMs)),
      giveUpMs: Math.max(network.giveUpMs, 40 * delayMs),
    },
  };
}

/** Returns the size to which TCP's window grows on a link with this delay in each direction. */
export function windowFor(delayMs: number): number {
  return Math.floor(delayMs) * 4096;
}

/**
 * Removes the disk losses that could destroy the Raft majority. Zones and large clusters have fewer voters than nodes,
 * so only one node loses its disk there. A cluster that a mere majority has bootstrapped may have only two voters.
 */
export function withSurvivableDiskLosses(faults: Fault[], { nodes, zones = [], expect }: ClusterSettings): Fault[] {
  const isPartial = expect > 0 && expect < nodes;
  if (!isPartial && nodes <= VOTERS && zones.every((zone) => zone === '')) return faults;
  const loser = isPartial ? undefined : faults.find(({ kind }) => DISK_LOSS_KINDS.has(kind))?.target;
  return faults.filter(({ kind, target }) => !DISK_LOSS_KINDS.has(kind) || target === loser);
}

/** Lengthens the workload's leases and timeouts if the world's round trip requires that. */
export function fitLoad(draws: Draws, load: LoadSettings): LoadSettings {
  const leastMs = ROUND_TRIPS_PER_TIMEOUT * drawRoundTripMs(draws);
  return { ...load, leaseMs: Math.max(load.leaseMs, leastMs), timeoutMs: Math.max(load.timeoutMs, leastMs) };
}

function drawRoundTripMs(draws: Draws): number {
  return draws.pick('round-trip', [
    ...times(4, [0.2]),
    ...times(3, [1]),
    4,
    4,
    ...times(4, [10]),
    40,
    40,
    200,
    ROUND_TRIP_MS_MAX,
  ]);
}

/** Draws the settings that only a running cluster accepts, and has the commander apply them. */
export function applyDrawnSettings(draws: Draws, cluster: SimCluster): void {
  const { world, settings } = cluster;
  const changes: Partial<SettingsCommand>[] = [
    { slowNodes: draws.pick('slow-nodes', ['set-aside', 'set-aside', ...SLOW_NODE_POLICIES]) },
    { eviction: draws.pick('eviction', ['none', 'none', 'lru', 'ttl']) },
  ];
  // The simulated operator changes these two settings itself.
  if (!settings.isCareful)
    changes.push({
      primaries: draws.pick('primaries', ['together', 'together', 'spread']),
      replaceAfterMs: draws.pick('replace-after', [2000, 12_000, 60_000]),
    });
  if (settings.store) changes.push({ countsDowntime: draws.pick('ttl-downtime', ['count', 'pause']) === 'count' });
  if (settings.store && !settings.store.isDefault && settings.clusterMap.own.storeMergeMs === undefined)
    changes.push({ storeMergeMs: draws.pick('store-merge', [0, 1000, 30_000, 'size', 'size']) });
  const poll = (): void => {
    world.schedule(null, POLL_MS, poll);
    const { node, process } = commanderOf(cluster) ?? {};
    for (const change of changes) {
      if (!node?.clusterMap || process?.state !== 'running') return;
      const command: SettingsCommand = { kind: 'settings', min: null, onLoss: null, primaries: null, ...change };
      if (changeSettings(node.clusterMap, command).clusterMap !== node.clusterMap) node.propose(command);
    }
  };
  poll();
}
