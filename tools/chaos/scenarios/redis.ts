/**
 * The chaos scenario for the Redis protocol. Redis clients on every node share keys with a native client, and compete
 * for `SET NX` locks, while nodes are killed, paused and partitioned.
 */
import { join } from 'node:path';
import { Prng } from '../../../src/base/prng.ts';
import { rounded } from '../../figures.ts';
import { poll } from '../../until.ts';
import { balancerOfRun, connectFrom } from '../client.ts';
import { planFaults } from '../faults.ts';
import type { Incident } from '../injector.ts';
import { judgeHistories } from '../judging.ts';
import { RedisWorkload } from '../redis/workload.ts';
import { faultsOutcome, type Outcome } from '../report.ts';
import type { Course } from '../scene.ts';
import { HEALING_ARGS, injectAll, underLoad } from './faults.ts';

/** The usual workload only measures failovers here, so it leaves most of the CPU time to the Redis clients. */
const NATIVE_RATE_MAX = 500;
/** After the last fault, the workload may continue for this long to reach `--grants`. */
const GRANTS_MS_MAX = 600_000;
const WARM_UP_MS_MAX = 30_000;

export async function runRedis(course: Course): Promise<Outcome> {
  const { options, folder, stop } = course;
  const plan = planFaults(options, new Prng(options.seed).fork('plan'));
  const history = `${options.history ?? join(folder, 'history')}-redis`;
  const incidents: Incident[] = [];
  let started: RedisWorkload | undefined;
  const grants = (): number => started?.locks.grants ?? 0;
  const progress = (): string => `${incidents.length} of ${plan.length} faults, ${rounded(grants())} grants`;
  const choices = { nodeArgs: HEALING_ARGS, programs: 1, rate: Math.min(options.rate, NATIVE_RATE_MAX) };
  const run = await underLoad(course, progress, choices, async (scene) => {
    const host = scene.programHosts[0] as string;
    const endpoints = scene.endpoints.map((endpoint) => balancerOfRun() ?? endpoint);
    await using client = await connectFrom(host, scene.endpoints, 'next to Redis');
    const { nowNs } = scene.load;
    await using workload = new RedisWorkload({ endpoints, host, client, history, nowNs, seed: options.seed });
    started = workload;
    // Each kind of command must also have succeeded, so that even a short run covers them all.
    const untilGrants = (count: number, timeoutMs: number): Promise<number> =>
      poll(grants, (made) => (made >= count && workload.checks.isComplete) || stop.aborted, {
        timeoutMs,
        intervalMs: 100,
      });
    await untilGrants(1, WARM_UP_MS_MAX);
    await injectAll(scene, plan, course, incidents);
    if (incidents.every(({ blocker }) => blocker === null)) await untilGrants(options.grants, GRANTS_MS_MAX);
  });
  const { checks } = started as RedisWorkload;
  if (grants() < options.grants && !stop.aborted)
    checks.fail(`only ${grants()} of ${options.grants} locks were granted`);
  const judgements = [...run.judgements, ...(await judgeHistories([history]))];
  const { text, failures } = faultsOutcome({ ...run, planned: plan.length, incidents, judgements });
  return {
    title: `redis: ${progress()}`,
    text: `${text}\n\n${checks.text}`,
    failures: [...failures, ...checks.failures],
  };
}
