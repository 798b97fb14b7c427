/**
 * `npm run chaos`: runs a cluster of real processes behind TCP proxies, injects faults under load, and checks the
 * recorded history.
 *
 * Suggested reading order: scene.ts, faults.ts, injector.ts, relay.ts, generation.ts, report.ts. For the lock scenario,
 * continue in locks/ with loop.ts, claim.ts, journal.ts, harms.ts and witness.ts. For the bank scenario, start
 * with bank/audit.ts, for the recipes scenario with recipes/judge.ts, and for the service scenario with
 * service/site.ts.
 *
 * Exit codes: 0 if all checks passed; 1 if a check failed, a cluster did not start or the run was interrupted; 2 for
 * invalid options.
 */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Certificates } from '../certificates.ts';
import { currentMachine, machineText } from '../figures.ts';
import { runTool, type Tool } from '../options.ts';
import { BALANCER_VARIABLE } from './client.ts';
import { BALANCER_HOST, hostsOf } from './hosts.ts';
import { type ChaosOptions, chaosTool, type ScenarioName, selectScenarios } from './options.ts';
import type { Outcome } from './report.ts';
import { runBank } from './scenarios/bank.ts';
import { durabilityTool, runDurability } from './scenarios/durability.ts';
import { runFaults } from './scenarios/faults.ts';
import { fullClusterTool, runFullCluster } from './scenarios/full-cluster.ts';
import { fullDiskTool, runFullDisk } from './scenarios/full-disk.ts';
import { idempotentTool, runIdempotent } from './scenarios/idempotent.ts';
import { lockJobsTool, runLockJobs } from './scenarios/lock-jobs.ts';
import { runLocks } from './scenarios/locks.ts';
import { runMemory } from './scenarios/memory.ts';
import { runPlannedStop } from './scenarios/planned-stop.ts';
import { runRecipes } from './scenarios/recipes.ts';
import { runRedis } from './scenarios/redis.ts';
import { runService } from './scenarios/service.ts';
import { runSick, sickTool } from './scenarios/sick.ts';
import { runStaleReads } from './scenarios/stale-reads.ts';
import { runTotalLoss } from './scenarios/total-loss.ts';
import { runZoneOutages, zoneOutagesTool } from './scenarios/zone-outages.ts';
import type { Course } from './scene.ts';

const scenarios: Readonly<Record<ScenarioName, (course: Course) => Promise<Outcome>>> = {
  bank: runBank,
  faults: runFaults,
  locks: runLocks,
  memory: runMemory,
  'planned-stop': runPlannedStop,
  recipes: runRecipes,
  redis: runRedis,
  service: runService,
  'stale-reads': runStaleReads,
  'total-loss': runTotalLoss,
};

/** One bug can cause many failures, so only this many are printed. */
const FAILURES_SHOWN = 20;

/** Prints the outcome of a scenario, and returns whether it passed. */
function report(name: string, { title, text, failures }: Outcome, failureHint = ''): boolean {
  console.log(`\n${title}\n\n${text}\n`);
  for (const failure of failures.slice(0, FAILURES_SHOWN)) console.log(`FAILED: ${failure}`);
  if (failures.length > FAILURES_SHOWN) console.log(`FAILED: and ${failures.length - FAILURES_SHOWN} more`);
  console.log(failures.length === 0 ? `${name}: passed\n` : `${name}: failed${failureHint}\n`);
  return failures.length === 0;
}

async function runScenario(name: ScenarioName, options: ChaosOptions, stop: AbortSignal): Promise<boolean> {
  const folder = await mkdtemp(join(tmpdir(), 'keyval-chaos-'));
  const hint = `; logs and histories: ${folder}`;
  const outcome = await scenarios[name]({ options, folder, say: console.log, stop }).catch((error) => {
    console.log(`${name}: aborted${hint}`);
    throw error;
  });
  if (outcome.failures.length === 0) await rm(folder, { recursive: true, force: true });
  return report(name, outcome, hint);
}

/** Runs a scenario that has its own command-line options. The first argument is the scenario's name. */
function runAlone<Options>(tool: Tool<Options>, run: (options: Options) => Promise<Outcome>): Promise<void> {
  const [name = ''] = process.argv.splice(2, 1);
  return runTool(tool, async (options) => {
    console.log(machineText(currentMachine()));
    return report(name, await run(options)) ? 0 : 1;
  });
}

function certificatesFor({ nodes, port, losses }: ChaosOptions): Certificates {
  const hosts = hostsOf(nodes, 0, port, 2 * losses);
  return new Certificates([
    BALANCER_HOST,
    ...[...hosts.nodes, ...hosts.spares].flatMap(({ host, address }) => [host, address.replace(/:\d+$/, '')]),
  ]);
}

async function runSelected(options: ChaosOptions, operands: readonly string[]): Promise<number> {
  const selected = selectScenarios(options, operands);
  const stop = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.once(signal, () => stop.abort());
  console.log(
    `seed ${options.seed}${options.tls ? ', TLS' : ''}; logs and histories in ${tmpdir()} until all checks have passed`,
  );
  using certificates = options.tls ? certificatesFor(options) : null;
  // The nodes, threads and client processes of the run inherit the TLS settings through the environment.
  Object.assign(process.env, certificates?.variables);
  process.env.KEYVAL_MAX_MEMORY = `${options.maxMemory}M`;
  if (options.balancer) process.env[BALANCER_VARIABLE] = `${BALANCER_HOST}:${options.port}`;
  let failed = false;
  for (const name of selected) {
    if (!stop.signal.aborted) failed = !(await runScenario(name, options, stop.signal)) || failed;
  }
  if (stop.signal.aborted) console.log('FAILED: the run was interrupted, so its checks are incomplete');
  return failed || stop.signal.aborted ? 1 : 0;
}

if (process.argv[2] === 'durability') await runAlone(durabilityTool, runDurability);
else if (process.argv[2] === 'full-cluster') await runAlone(fullClusterTool, runFullCluster);
else if (process.argv[2] === 'full-disk') await runAlone(fullDiskTool, runFullDisk);
else if (process.argv[2] === 'idempotent') await runAlone(idempotentTool, runIdempotent);
else if (process.argv[2] === 'lock-jobs') await runAlone(lockJobsTool, runLockJobs);
else if (process.argv[2] === 'sick') await runAlone(sickTool, runSick);
else if (process.argv[2] === 'zone-outages') await runAlone(zoneOutagesTool, runZoneOutages);
else await runTool(chaosTool, runSelected);
