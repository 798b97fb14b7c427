/**
 * The chaos scenario for `keyval lock`. It checks that two jobs never overlap when the first is interrupted by a signal,
 * and that a job is terminated promptly when it loses its lock.
 */

import { join } from 'node:path';
import { Prng } from '../../../src/base/prng.ts';
import { root } from '../../cluster/checkout.ts';
import { startBuiltCluster } from '../../cluster/cluster.ts';
import { milliseconds, tableText } from '../../figures.ts';
import { integer, seed, type Tool } from '../../options.ts';
import {
  CHILDREN,
  type Disturbance,
  type Plan,
  runTrial,
  SIGNALS,
  type Outcome as TrialOutcome,
} from '../lock-jobs/trial.ts';
import type { Outcome } from '../report.ts';

/** The documented time in which a job ends after its lock is lost. */
const LOST_MS_MAX = 1000;
const CONFLICT_EXIT_CODE = 6;

type Options = Readonly<Record<'runs' | 'seed' | 'port', number>>;

export const lockJobsTool: Tool<Options> = {
  name: 'chaos -- lock-jobs',
  about:
    'Runs jobs with children and pipelines under keyval lock while a second job waits. Each job gets a random signal or loses its lock, with or without a terminal. Needs Linux with script, flock and setsid.',
  options: {
    runs: integer('the number of runs', 200),
    seed: seed('random seed that selects the jobs and how they are interrupted'),
    port: integer('the first port to try', 25_400, 1, 65_000),
  },
  notes:
    'The exit code is 1 if two jobs overlapped, a job outlived its lost lock by a second, or a clean-up was cut short.',
};

export async function runLockJobs({ runs, seed, port }: Options): Promise<Outcome> {
  await using cluster = await startBuiltCluster({ port });
  await using client = await cluster.connect();
  const program = join(root, 'src/cli/bin/keyval.js');
  const setting = { client, endpoint: cluster.endpoints.join(','), program };
  const random = new Prng(seed);
  const trials: { group: string; fault: string | null; goneAfterMs: number }[] = [];
  const failures: string[] = [];
  console.log(`seed ${seed}`);
  for (let run = 1; run <= runs; run += 1) {
    const plan = randomPlan(random);
    const args = ['--lease', '2s', ...(plan.children.includes('stubborn') ? ['--kill-after', '1500ms'] : [])];
    const outcome = await cluster.whileServing(runTrial(`job-${run}`, plan, { ...setting, args }));
    const fault = faultOf(plan, outcome);
    if (fault !== null) {
      console.log(`run ${run} failed: ${fault}`);
      failures.push(`run ${run}: ${fault}: ${JSON.stringify({ ...plan, ...outcome })}`);
    }
    const group = `${kindOf(plan.disturbance)}, ${plan.inTerminal ? 'terminal' : 'no terminal'}`;
    trials.push({ group, fault, goneAfterMs: outcome.goneAfterMs });
  }
  const rows = [...Map.groupBy(trials, ({ group }) => group)].map(([group, some]) => [
    group,
    `${some.length}`,
    `${some.filter(({ fault }) => fault !== null).length}`,
    milliseconds(Math.max(...some.map(({ goneAfterMs }) => goneAfterMs))),
  ]);
  const text = tableText(['disturbance', 'runs', 'failed', 'slowest job gone after ms'], rows.sort());
  return { title: 'jobs under keyval lock', text, failures };
}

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

function faultOf({ disturbance }: Plan, { overlapped, goneAfterMs, cleanedUp, exitCode }: TrialOutcome): string | null {
  if (disturbance === 'lost') {
    // A forced release grants the lock to the second job immediately, so the two jobs may overlap, but only briefly.
    if (goneAfterMs > LOST_MS_MAX) return 'the job outlived its lost lock by more than a second';
    return exitCode === CONFLICT_EXIT_CODE ? null : 'wrong exit code';
  }
  if (overlapped) return 'the jobs overlapped';
  if (exitCode === 0) return 'exit code 0 after a signal';
  return cleanedUp || disturbance === 'SIGKILL' ? null : 'the clean-up was cut short';
}
