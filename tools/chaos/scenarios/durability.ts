/** The chaos scenario for durable stores. It checks that they meet their guarantees when all nodes are killed or stopped. */

import { STORE_KINDS, STORE_MODES, type StoreSetup } from '../../cluster/store.ts';
import { spreadOf, spreadText, table } from '../../figures.ts';
import { decimal, flag, integer, someOf, type Tool, usage } from '../../options.ts';
import { type CrashOptions, crashes } from '../durability/crashes.ts';
import { DEFAULT_SETUP } from '../durability/filling.ts';
import { type StopOptions, type StopRound, stopFailures, stops } from '../durability/stops.ts';
import { ONE_PARTITION_HELP, titleWith } from '../one-partition.ts';
import type { Outcome } from '../report.ts';

const STORES: readonly ('default' | StoreSetup['store'])[] = ['default', ...STORE_KINDS];
const MERGES = ['timed', 'size', 'changing'] as const;

interface Options extends Omit<CrashOptions, keyof Setup | 'nodes'>, Pick<StopOptions, 'seed' | 'killFirst'> {
  readonly nodes: number;
  readonly stores: readonly (typeof STORES)[number][];
  readonly modes: readonly StoreSetup['mode'][];
  readonly merges: readonly (typeof MERGES)[number][];
  readonly stops: boolean;
  readonly onePartition: boolean;
}

type Setup = StoreSetup & Pick<CrashOptions, 'changesMerge' | 'usesDefaults'>;
type Result = Omit<Outcome, 'title'>;

export const durabilityTool: Tool<Options> = {
  name: 'chaos -- durability',
  about: 'Kills all nodes under load, restarts them from their durable store, and checks the data.',
  options: {
    stores: someOf('stores to test; default passes no store option, so it ignores --modes and --merges', STORES),
    modes: someOf('store modes to test', STORE_MODES),
    merges: someOf('merge policies of SQLite; changing switches store-merge under load, and --stops omits it', MERGES),
    nodes: integer('number of nodes', 3, 1, 3),
    keys: integer('number of keys in the cluster', 1_000_000, 64),
    onePartition: flag(ONE_PARTITION_HELP),
    rounds: integer('number of kills or stops', 20),
    seconds: decimal('duration of the load per round', 2),
    stops: flag(
      'instead of killing the nodes, stop them with SIGTERM in random order; every second round has a store outage',
    ),
    killFirst: flag('with --stops: kill the first node of each round'),
    seed: integer('with --stops: random seed for the order and timing of the signals', 1),
    port: integer('the first port to try', 25_900, 1, 65_000),
  },
};

export async function runDurability(options: Options): Promise<Outcome> {
  const setups = setupsOf(options);
  if (setups.length === 0) throw usage('--stops does not change store-merge; use --merges timed or size');
  if (options.killFirst && options.nodes < 3) throw usage(`--kill-first needs 3 nodes, got ${options.nodes}`);
  const title = options.stops ? 'graceful stops of all nodes' : `durable stores with ${options.keys} keys`;
  const results: Result[] = [];
  if (options.stops) {
    // Each store configuration has its own cluster. The clusters are mostly idle, so they are tested concurrently.
    const runs = setups.map((setup, index) =>
      runStops({ ...options, ...setup, seed: options.seed + index, port: options.port + 10 * index }),
    );
    results.push(...(await Promise.all(runs)));
  } else for (const setup of setups) results.push(await runCrashes({ ...options, ...setup }));
  return {
    title: titleWith(title, options),
    text: results.map(({ text }) => text).join('\n\n'),
    failures: results.flatMap(({ failures }) => failures),
  };
}

function setupsOf({ stores, modes, merges, stops }: Options): Setup[] {
  const policies = merges
    .map((merge) => ({ mergeBySize: merge === 'size', changesMerge: merge === 'changing' }))
    .filter(({ changesMerge }) => !(stops && changesMerge));
  return stores.flatMap((store): Setup[] => {
    if (store === 'default') return [DEFAULT_SETUP];
    return modes.flatMap((mode) =>
      (store === 'sqlite' ? policies : [{}]).map((policy) => ({ store, mode, ...policy })),
    );
  });
}

function nameOf({ store, mode, mergeBySize, changesMerge, usesDefaults }: Setup): string {
  if (usesDefaults) return 'default options';
  return `${store}, ${mode}${mergeBySize ? ', merged by size' : ''}${changesMerge ? ', changing store-merge' : ''}`;
}

async function runCrashes(options: CrashOptions): Promise<Result> {
  const name = nameOf(options);
  console.log(`${name}: filling and killing the nodes`);
  const { rounds, rows, faults } = await crashes(options);
  const sum = (field: 'answered' | 'lost'): number => rounds.reduce((total, round) => total + round[field], 0);
  const lines = [
    `${name}: ${rounds.length} kills of all nodes, ${sum('answered')} writes acknowledged, ${sum('lost')} of them lost`,
    `oldest lost write, ms before the kill: ${spreadText(spreadOf(rounds.map((one) => one.oldestLostMs)))}`,
    `seconds until all keys are served: ${spreadText(spreadOf(rounds.map((one) => one.startMs / 1000)))}`,
  ];
  if (options.store === 'sqlite')
    lines.push(
      `kills that left a change log: ${rounds.filter((one) => one.hasLog).length}`,
      `rounds that changed the tables: ${rounds.filter((one) => one.hasMerged).length}`,
    );
  if (faults.length === 0) lines.push(`every history is linearizable; plain SQL reads the same ${rows} rows`);
  return { text: lines.join('\n  '), failures: faults.map((fault) => `${name}: ${fault}`) };
}

async function runStops(options: StopOptions): Promise<Result> {
  const name = nameOf(options);
  const storeState = ({ isOutage }: StopRound): string => (isOutage ? 'store down' : 'store up');
  const rounds = await stops(options, (round) => {
    const { acknowledged, lost, exitCodes, faults } = round;
    const line = `${name}, ${storeState(round)}: ${acknowledged} writes, ${lost} lost, exit codes ${exitCodes}`;
    console.log([line, ...faults].join('\n  '));
  });
  const rows = [...Map.groupBy(rounds, storeState)].map(([state, some]) => {
    const sum = (of: (round: StopRound) => number | boolean): string =>
      `${some.reduce((total, round) => total + Number(of(round)), 0)}`;
    return [
      state,
      `${some.length}`,
      sum(({ acknowledged }) => acknowledged),
      sum(({ lost }) => lost),
      sum(({ exitCodes }) => exitCodes.some((code) => code !== 0)),
      sum(({ rescueFilesApplied }) => rescueFilesApplied > 0),
      sum(({ isKnownComplete }) => isKnownComplete),
      spreadText(spreadOf(some.map(({ slowestStopMs }) => slowestStopMs / 1000))),
    ];
  });
  const head = [name, 'stops', 'writes', 'lost', 'non-zero exit', 'rescue applied', 'loss: none', 'slowest node, s'];
  return {
    text: table(head, rows),
    failures: stopFailures(rounds).map((text) => `${name}: ${text}`),
  };
}
