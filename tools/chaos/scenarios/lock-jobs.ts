/**
 * `npm run lock-jobs`: checks that two jobs run by `keyval lock` never overlap when the first is interrupted by a
 * signal, and that a job is terminated promptly when it loses its lock.
 */

import { join } from 'node:path';
import { Prng } from '../../../src/base/prng.ts';
import { connect } from '../../../src/index.ts';
import { root } from '../../cluster/checkout.ts';
import { startBuiltCluster } from '../../cluster/cluster.ts';
import { runTool, seed, whole } from '../../options.ts';
import { CHILDREN, type Disturbance, type Outcome, type Plan, runTrial, SIGNALS } from '../lock-jobs/trial.ts';

/** The documented time in which a job ends after its lock is lost. */
const LOST_MS_MAX = 1000;
const CONFLICT_EXIT_CODE = 6;

await runTool(
  {
    name: 'lock-jobs',
    about:
      'Runs jobs with children and pipelines under keyval lock while a second job waits. Each job gets a random signal or loses its lock, with or without a terminal. Needs Linux with script, flock and setsid.',
    options: {
      runs: whole('the number of runs', 200),
      seed: seed('random seed that selects the jobs and how they are interrupted'),
      port: whole('the first port to try', 25_400, 1, 65_000),
    },
    notes:
      'The exit code is 1 if two jobs overlapped, a job outlived its lost lock by a second, or a clean-up was cut short.',
  },
  async ({ runs, seed, port }) => {
    await using cluster = await startBuiltCluster({ port });
    await using client = await connect([...cluster.endpoints]);
    const program = join(root, 'src/cli/bin/keyval.js');
    const setting = { client, endpoint: cluster.endpoints.join(','), program };
    const random = new Prng(seed);
    const groups = new Map<string, { runs: number; failed: number; slowestMs: number }>();
    console.log(`seed ${seed}`);
    for (let run = 1; run <= runs; run += 1) {
      const plan = randomPlan(random);
      const args = ['--lease', '2s', ...(plan.children.includes('stubborn') ? ['--kill-after', '1500ms'] : [])];
      const outcome = await cluster.whileServing(runTrial(`job-${run}`, plan, { ...setting, args }));
      const fault = faultOf(plan, outcome);
      if (fault !== null) console.log(`run ${run}: ${fault}: ${JSON.stringify({ ...plan, ...outcome })}`);
      const name = `${kindOf(plan.disturbance)}, ${plan.inTerminal ? 'terminal' : 'no terminal'}`;
      const group = groups.get(name) ?? { runs: 0, failed: 0, slowestMs: 0 };
      const slowestMs = Math.max(group.slowestMs, outcome.goneAfterMs);
      groups.set(name, { runs: group.runs + 1, failed: group.failed + (fault === null ? 0 : 1), slowestMs });
    }
    for (const [name, group] of [...groups].sort(([a], [b]) => a.localeCompare(b))) {
      const slowest = `the slowest job was gone after ${Math.round(group.slowestMs)} ms`;
      console.log(`${name.padEnd(28)}${`${group.runs}`.padStart(4)} runs, ${group.failed} failed; ${slowest}`);
    }
    return [...groups.values()].some(({ failed }) => failed > 0) ? 1 : 0;
  },
);

function randomPlan(random: Prng): Plan {
  const inTerminal = random.below(2) === 0;
  const choices: Disturbance[] = [...SIGNALS, 'SIGKILL', 'lost', 'lost', 'lost', inTerminal ? 'Ctrl-C' : 'SIGTERM'];
  const kinds = Object.keys(CHILDREN) as Plan['children'];
  return {
    inTerminal,
    disturbance: choices[random.below(choices.length)] as Disturbance,
    isPiped: random.below(2) === 0,
    children: kinds.filter((kind) => random.below(kind === 'stubborn' ? 4 : 2) === 0),
    pauseMs: random.below(100),
  };
}

function kindOf(disturbance: Disturbance): string {
  if (disturbance === 'lost') return 'lock lost';
  return disturbance === 'SIGKILL' ? 'keyval killed' : 'signal';
}

function faultOf({ disturbance }: Plan, { overlapped, goneAfterMs, cleanedUp, exitCode }: Outcome): string | null {
  if (disturbance === 'lost') {
    // A broken lock passes on immediately, so the jobs may overlap until the first has been ended.
    if (goneAfterMs > LOST_MS_MAX) return 'the job outlived its lost lock by more than a second';
    return exitCode === CONFLICT_EXIT_CODE ? null : 'wrong exit code';
  }
  if (overlapped) return 'the jobs overlapped';
  if (exitCode === 0) return 'exit code 0 after a signal';
  return cleanedUp || disturbance === 'SIGKILL' ? null : 'the clean-up was cut short';
}
