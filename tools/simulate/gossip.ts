/**
 * `npm run simulate -- gossip`: measures the gossip protocol in large simulated clusters, or tests it in many small
 * clusters under random faults.
 */
import { MEMBERS_MAX } from '../../src/gossip/core/limits.ts';
import { digits } from '../figures.ts';
import { decimal, integer, integers, runTool, someOf, usage } from '../options.ts';
import { runFaults } from './gossip/fault-run.ts';
import { FIGURE_KINDS, gossipFigures } from './gossip-figures.ts';

// Keep stack traces short, because many simulated connections fail and capturing their traces is slow.
Error.stackTraceLimit = 4;

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

async function runSeeds(first: number, count: number, trace: boolean): Promise<number> {
  const totals = new Map<string, number>();
  let failed = 0;
  for (let seed = first; seed < first + count; seed += 1) {
    const { world, counts } = await runFaults(seed, trace);
    for (const [kind, times] of counts) totals.set(kind, (totals.get(kind) ?? 0) + times);
    if (trace) print(world.trace.lines.join('\n'));
    if (world.breach === null) continue;
    failed += 1;
    print(`${world.breach.rule}: ${world.breach.text}\n  npm run simulate -- gossip --replay ${seed}`);
  }
  print([...totals].map(([kind, times]) => `${kind}: ${times}`).join(', '));
  print(`${count - failed} of ${count} seeds passed`);
  return failed === 0 ? 0 : 1;
}

await runTool(
  {
    name: 'simulate -- gossip',
    about: 'Measures the gossip protocol in the simulator. With --seeds, checks it under random faults instead.',
    notes:
      'For example: npm run simulate -- gossip --members 100 --minutes 60\n1,000 members need 5 GB of memory and 3 minutes per simulated minute.\nThe exit code is 1 if an invariant was violated.',
    options: {
      members: integers('cluster sizes to measure', [100], MEMBERS_MAX),
      figures: someOf('measurements to take', FIGURE_KINDS),
      loss: decimal('packet loss in percent', 10, 50, 0),
      slow: decimal('percentage of members that are slow while false alarms are counted', 5, 100, 0),
      minutes: decimal('simulated minutes in which false alarms are counted', 10),
      changes: integer('number of changes whose propagation is timed', 50),
      seed: integer('random seed of the measurements, or the first seed with --seeds', 1, 0),
      seeds: integer('run this many seeds with random faults', null),
      replay: integer('run this seed with random faults and print its trace', null, 0),
    },
  },
  async ({ members, seeds, replay, ...options }) => {
    if (replay !== null) return await runSeeds(replay, 1, true);
    if (seeds !== null) return await runSeeds(options.seed, seeds, false);
    if (members.includes(1)) throw usage('--members must be at least 2, got 1');
    for (const size of members) {
      print(`${size} members (log₂ N = ${digits(Math.log2(size))}), ${options.loss} % loss, seed ${options.seed}`);
      for await (const line of gossipFigures(size, options)) print(`  ${line}`);
    }
    return 0;
  },
);
