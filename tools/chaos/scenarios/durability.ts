/**
 * `npm run durability`: checks that the durable stores meet their guarantees when all nodes are killed or stopped, and
 * measures their performance overhead.
 */
import type { StoreSetup } from '../../cluster/store.ts';
import { digits, machineFacts, machineText, spreadOf, spreadText, table } from '../../figures.ts';
import { decimal, flag, runTool, someOf, whole } from '../../options.ts';
import { type CrashOptions, crashes } from '../durability/crashes.ts';
import { type RateOptions, rates, type Turn } from '../durability/rates.ts';
import { type StopOptions, type StopRound, stops } from '../durability/stops.ts';

await runTool(
  {
    name: 'durability',
    about:
      'Kills three nodes under load, restarts them from their durable store, and checks the data. With --rates, measures the overhead of the stores instead.',
    options: {
      stores: someOf('stores to test', ['sqlite', 'postgres'] as const),
      modes: someOf('store modes to test', ['behind', 'through'] as const),
      keys: whole('number of keys in the cluster', 1_000_000, 64),
      rounds: whole('number of kills, stops or measurement rounds', 20),
      seconds: decimal(
        'duration of the load per round; use 6 or more with --rates, because backups write to the store every 5 s',
        2,
      ),
      stops: flag(
        'instead of killing the nodes, stop them with SIGTERM in random order; every second round has a store outage',
      ),
      'kill-first': flag('with --stops: kill the first node of each round'),
      seed: whole('with --stops: random seed for the order and timing of the signals', 1),
      rates: flag('instead of killing the nodes, compare put performance with a cluster that has no store'),
      rate: whole('with --rates: puts per second at which latency is measured', 10_000),
      port: whole('the first port to try', 25_900, 1, 65_000),
    },
  },
  async (options) => {
    const setups = options.stores.flatMap((store) => options.modes.map((mode) => ({ store, mode })));
    if (options.stops) {
      console.log(machineText(machineFacts()));
      const { rounds, seed, 'kill-first': killsFirst } = options;
      // The clusters spend most of their time waiting, so they run concurrently.
      const runs = setups.map((setup, index) => ({
        ...setup,
        rounds,
        seed: seed + index,
        killsFirst,
        port: options.port + 10 * index,
      }));
      return Math.max(...(await Promise.all(runs.map(showStops))));
    }
    console.log(`${machineText(machineFacts())} ${options.keys} keys.`);
    if (options.rates) return await showRates([{ store: 'none', mode: 'behind' }, ...setups], options);
    let faults = 0;
    for (const setup of setups) faults += await showCrashes({ ...options, ...setup });
    return faults === 0 ? 0 : 1;
  },
);

function nameOf({ store, mode }: StoreSetup): string {
  return store === 'none' ? 'no store' : `${store}, ${mode}`;
}

async function showCrashes(options: CrashOptions): Promise<number> {
  const { rounds, rows, faults } = await crashes(options);
  const sum = (name: 'answered' | 'lost'): number => rounds.reduce((total, round) => total + round[name], 0);
  console.log(
    `\n${nameOf(options)}: ${rounds.length} kills of all nodes, ${sum('answered')} writes answered, ${sum('lost')} of them lost`,
  );
  console.log(
    `  oldest lost write, ms before the kill: ${spreadText(spreadOf(rounds.map((one) => one.oldestLostMs)))}`,
  );
  console.log(`  seconds until all keys answer: ${spreadText(spreadOf(rounds.map((one) => one.startMs / 1000)))}`);
  console.log(
    faults.join('\n') || `  every history is linearizable; the database's own program reads the same ${rows} rows`,
  );
  return faults.length;
}

/** Returns the exit code. */
async function showStops(options: StopOptions): Promise<number> {
  const name = nameOf(options);
  const rounds = await stops(options, ({ isOutage, acknowledged, lost, exitCodes, faults }) => {
    const line = `${name}, store ${isOutage ? 'down' : 'up'}: ${acknowledged} writes, ${lost} lost, exit codes ${exitCodes}`;
    console.log([line, ...faults].join('\n  '));
  });
  const rows = [false, true].flatMap((isOutage) => {
    const some = rounds.filter((round) => round.isOutage === isOutage);
    if (some.length === 0) return [];
    const sum = (of: (round: StopRound) => number | boolean): string =>
      `${some.reduce((total, round) => total + Number(of(round)), 0)}`;
    return [
      [
        isOutage ? 'store down' : 'store up',
        `${some.length}`,
        sum(({ acknowledged }) => acknowledged),
        sum(({ lost }) => lost),
        sum(({ exitCodes }) => exitCodes.some((code) => code !== 0)),
        sum(({ rescueFilesApplied }) => rescueFilesApplied > 0),
        sum(({ isKnownComplete }) => isKnownComplete),
        spreadText(spreadOf(some.map(({ slowestStopMs }) => slowestStopMs / 1000))),
      ],
    ];
  });
  const head = ['stops', 'writes', 'lost', 'non-zero exit', 'rescue applied', 'loss: none', 'slowest node, s'];
  console.log(`\n${table([name, ...head], rows)}\n`);
  return rounds.some(({ faults }) => faults.length > 0) ? 1 : 0;
}

async function showRates(setups: readonly StoreSetup[], options: RateOptions): Promise<number> {
  const all = await rates(setups, options);
  const rows = all.map((turns, index) => {
    const median = (name: keyof Turn): string => digits(spreadOf(turns.map((turn) => turn[name])).median);
    const ratio = (name: keyof Turn): string =>
      spreadText(spreadOf(turns.map((turn, round) => turn[name] / (all[0]?.[round]?.[name] as number))));
    return [
      nameOf(setups[index] as StoreSetup),
      median('perSecond'),
      ratio('perSecond'),
      median('p50Ms'),
      median('p99Ms'),
      ratio('p99Ms'),
    ];
  });
  console.log(
    table(['', 'puts a second, 64 loops', '÷ no store', `p50 ms at ${options.rate}/s`, 'p99 ms', '÷ no store'], rows),
  );
  return 0;
}
