/**
 * The chaos scenario for examples/service/. Each round injects one fault while users visit the service, repairs it, and
 * waits until every feature works again. The checks are in service/judge.ts.
 */

import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Prng } from '../../../src/base/prng.ts';
import type { ClusterNode } from '../../cluster/cluster-node.ts';
import { count } from '../../figures.ts';
import { poll } from '../../until.ts';
import type { Outcome } from '../report.ts';
import type { Course } from '../scene.ts';
import { AgedRun } from '../service/aged.ts';
import { Canary } from '../service/canary.ts';
import { type Copy, isServed } from '../service/copy.ts';
import { judgeService, type Verdict } from '../service/judge.ts';
import {
  type Claim,
  type Deployment,
  FEATURES,
  type JobRun,
  type RoundRecord,
  resumedMs,
} from '../service/observations.ts';
import { describeRound, isRolling, planRounds, type Round } from '../service/plan.ts';
import { LOCAL_HOST, Site } from '../service/site.ts';
import { FRESH_MS, Users } from '../service/users.ts';

/** Before each fault, the service's normal response times are measured for this long. */
const HEALTHY_MS = 1000;
/**
 * The service counts as recovered once all features have worked for this long. This exceeds the age at which data
 * counts as stale, so data from before the fault cannot be mistaken for a recovery.
 */
const STEADY_MS = FRESH_MS + 500;
const RECOVERY_MS_MAX = 90_000;
const USE_INTERVAL_MS = 250;
const POLL_MS = 250;
/** Before a deployment stops a service instance, it gets no new requests for this long, as behind a load balancer. */
const DRAIN_MS = 1500;
/** The leader starts a run of its job every second. */
const NEXT_RUN_MS_MAX = 2500;
const PENDING_WRITES = 8;
const HOLD_MS = 200;

export async function runService(course: Course): Promise<Outcome> {
  const { options } = course;
  const plan = planRounds(options, new Prng(options.seed).fork('plan'));
  const { text, failures, delays, played } = await playRounds(course, plan, USE_INTERVAL_MS);
  return { title: `service: ${played} of ${count(plan.length, 'round')}`, text, failures: [...failures, ...delays] };
}

/**
 * Injects one fault per round while simulated users use each feature every `intervalMs`, and checks the results. The
 * run ends early if the service does not recover from a fault.
 */
export async function playRounds(
  course: Course,
  plan: readonly Round[],
  intervalMs: number,
): Promise<Verdict & { played: number }> {
  const { options, folder, say, stop } = course;
  using aged = options.aged ? new AgedRun(options.seed, folder) : null;
  say('starting PostgreSQL, nginx, the nodes and the services');
  await using site = await Site.start(course, aged);
  const first = new Users(site, intervalMs);
  let isWorking = await untilSteady(site, first, 0, stop).finally(() => first.finish());
  const problems = isWorking || stop.aborted ? [] : ['the service did not work before the first fault'];
  const rounds: RoundRecord[] = [];
  const claims: Claim[] = [...first.claims];
  const ownerships: Claim[] = [...first.ownerships];
  for (const round of plan) {
    if (!isWorking || stop.aborted) break;
    say(`round ${rounds.length + 1} of ${plan.length}: ${describeRound(round)}`);
    const users = new Users(site, intervalMs);
    try {
      await delay(HEALTHY_MS);
      const times = await playFault(site, round, leadersIn(site, [...claims, ...users.claims]));
      // Ctrl-C does not interrupt this wait, because features that were still recovering would be reported as broken.
      isWorking = await untilSteady(site, users, times.servesMs);
      const listeningMs = Object.fromEntries(site.copies.map((copy) => [copy.options.name, copy.listeningMs]));
      rounds.push({ round, ...times, listeningMs, visits: users.visits, probes: users.probes });
    } finally {
      await users.finish();
    }
    claims.push(...users.claims);
    ownerships.push(...users.ownerships);
    if (!isWorking) problems.push(`the service did not work steadily after round ${rounds.length}`);
  }
  await Promise.all(site.copies.map((copy) => copy.stop()));

  const observations = {
    rounds,
    claims,
    ownerships,
    deployments: site.deployments,
    exits: site.copies.flatMap(({ exits }) => exits),
  };
  const json = JSON.stringify(observations, (_, value) => (typeof value === 'bigint' ? `${value}` : value));
  await writeFile(join(folder, 'observations.json'), json);
  const verdict = judgeService(observations);
  const age = aged?.judge();
  const failures = [...verdict.failures, ...problems, ...site.cluster.complaints, ...(age?.failures ?? [])];
  const text = age === undefined ? verdict.text : `${verdict.text}\n\n${age.text}`;
  return { ...verdict, text, failures, played: rounds.length };
}

/** Injects a fault and repairs it. Resolves when the cluster serves and all nodes and service instances are up. */
async function playFault(
  site: Site,
  round: Round,
  leaders: readonly Copy[],
): Promise<Pick<RoundRecord, 'faultMs' | 'repairMs' | 'servesMs'>> {
  const { service } = round;
  const affected = site.copies.filter((copy) => leaders.includes(copy) === service?.isLeader);
  const stop = (): Promise<unknown> => Promise.all(affected.map((copy) => copy.stop()));
  if (service?.action === 'starts') await stop();

  const faultMs = performance.now();
  const repair = await inject(site, round, leaders);
  const outage = delay(isRolling(round.fault) ? 0 : round.outageMs);
  await delay(service?.afterMs ?? 0);
  // Start the instances one at a time, so that they do not slow down the running ones, whose latency is measured.
  if (service?.action === 'starts') for (const copy of affected) await copy.start();
  const stopped = service?.action === 'stops' ? stop() : null;
  await outage;

  const repairMs = performance.now();
  await repair();
  // Also wait for the restarted node to be ready, because a browser's EventSource may connect directly to that node.
  if (round.fault === 'kill-node') await Promise.all(site.cluster.nodes.map(untilReady));
  if (!(await site.untilServing(RECOVERY_MS_MAX))) throw new Error('the cluster does not serve after the repair');
  const servesMs = performance.now();
  await Promise.all(site.cluster.nodes.map(untilReady));
  await stopped;
  // This also restarts any service instance that has crashed, so that the later rounds can run.
  await Promise.all(site.copies.map((copy) => copy.start()));
  return { faultMs, repairMs, servesMs };
}

/** Starts the fault, and returns the function that repairs it. */
async function inject(site: Site, round: Round, leaders: readonly Copy[]): Promise<() => Promise<unknown>> {
  const { nodes: all } = site.cluster;
  const nodeHosts = all.map(({ host }) => host);
  const hostsOf = (copies: readonly Copy[]): string[] => copies.map(({ options }) => options.host);
  const takeDown = async (nodes: readonly ClusterNode[], signal: NodeJS.Signals): Promise<() => Promise<unknown>> => {
    await Promise.all(nodes.map((node) => node.signal(signal)));
    return async () => {
      for (const node of nodes) node.launch();
    };
  };
  const cutOff = async (hosts: readonly string[]): Promise<() => Promise<unknown>> => {
    await Promise.all(hosts.map((host) => site.relays.between(host, [...nodeHosts, LOCAL_HOST], { cut: round.cut })));
    return () => site.relays.heal();
  };
  switch (round.fault) {
    case 'kill-node':
      return takeDown([all[round.node] as ClusterNode], 'SIGKILL');
    case 'kill-all':
      return takeDown(all, 'SIGKILL');
    case 'stop-all':
      return takeDown(all, 'SIGTERM');
    case 'rolling-restart':
      for (const node of [...all.slice(round.node), ...all.slice(0, round.node)]) {
        await node.signal('SIGTERM');
        node.launch();
        await untilReady(node);
      }
      return async () => undefined;
    case 'deployment':
      site.deployments.push(await deploy(site));
      return async () => undefined;
    case 'store-outage':
      await site.postgres.stop('crash');
      return () => site.postgres.start();
    case 'black-hole-leader':
      return cutOff(hostsOf(leaders));
    case 'black-hole-clients':
      return cutOff([...hostsOf(site.copies), LOCAL_HOST]);
    case 'black-hole-all':
      return cutOff([...hostsOf(site.copies), LOCAL_HOST, ...nodeHosts]);
  }
}

/**
 * Simulates a deployment: restarts the service instances in turn with a different semaphore limit. A long-running
 * request holds a permit under the old limit throughout, so the limit changes while the semaphore is in use. A leader
 * is stopped just after it has started a run of its job. The first instance is a bad canary, which is rolled back last.
 */
async function deploy(site: Site): Promise<Deployment> {
  const { copies, cluster } = site;
  await using canary = await Canary.start(site);
  const startedAt = Date.now();
  const runsOf = (copy: Copy): JobRun[] => copy.readRuns().filter((run) => run.startedAt >= startedAt);
  const runs: JobRun[] = [];
  const writes: Deployment['writes'][number][] = [];
  const occurrences: string[] = [];
  let interruptions = 0;
  const oldLimit = (copies[0] as Copy).concurrentReports;
  await using kv = await cluster.connect();
  // Ignore warnings: the clients deliberately use different limits for the same semaphore.
  kv.on('warning', () => undefined);
  const shops = new Set(copies.map(({ options }) => options.shop));
  const permits = await Promise.all(
    Array.from(shops, (shop) => kv.semaphore(`{${shop}}/reports`, oldLimit).acquire({ waitMs: RECOVERY_MS_MAX })),
  );
  for (const copy of [...copies, canary.copy]) {
    copy.isListening = false;
    await delay(DRAIN_MS);
    const { length } = runsOf(copy);
    if (length > 0)
      await poll(() => runsOf(copy).length > length, Boolean, { timeoutMs: NEXT_RUN_MS_MAX, intervalMs: 20 });
    const { keys, signalledAt } = await stopWithPendingWrites(site, copy);
    const own = runsOf(copy);
    runs.push(...own);
    occurrences.push(...copy.readOccurrences(startedAt));
    if (own.some((run) => run.startedAt < signalledAt && signalledAt < (run.endedAt ?? Infinity))) interruptions += 1;
    for (const key of [...keys, ...own.map((run) => run.key)])
      writes.push({ copy: copy.options.name, key, isStored: (await kv.get(key)) !== null });
    copy.concurrentReports = oldLimit === 2 ? 4 : 2;
    await canary.onStopped(copy);
    await copy.start();
  }
  await delay(DRAIN_MS); // The last instance must also serve requests while the old permit is held.
  const billing = await canary.finish();
  for (const permit of permits) permit.assertHeld();
  occurrences.push(...copies.flatMap((copy) => copy.readOccurrences(startedAt)));
  return { runs: [...runs, ...copies.flatMap(runsOf)], occurrences, interruptions, writes, billing };
}

/**
 * Stops an instance while the network delays the writes that it has accepted. Returns their keys and the time of
 * SIGTERM.
 */
async function stopWithPendingWrites(
  { relays, cluster }: Site,
  copy: Copy,
): Promise<{ keys: string[]; signalledAt: number }> {
  const { host, name, shop } = copy.options;
  await relays.between(host, [...cluster.nodes.map((node) => node.host), LOCAL_HOST], { cut: 'hold' });
  const paths = Array.from({ length: PENDING_WRITES }, (_, index) => `views/${name}-${Date.now()}-${index}`);
  await Promise.all(paths.map((path) => isServed(`${copy.url}/${path}`, RECOVERY_MS_MAX, { method: 'POST' })));
  const signalledAt = Date.now();
  await Promise.all([copy.stop(), delay(HOLD_MS).then(() => relays.heal())]);
  return { keys: paths.map((path) => `{${shop}}/${path}`), signalledAt };
}

/** Waits until the node's `/readyz` returns 200, as an operator would. Throws if it ends or takes too long. */
async function untilReady(node: ClusterNode): Promise<void> {
  const isReady = (): Promise<boolean> => isServed(`http://${node.listen}/readyz`, RECOVERY_MS_MAX, { method: 'HEAD' });
  if (await poll(isReady, (ready) => ready || !node.isUp, { timeoutMs: RECOVERY_MS_MAX, intervalMs: 50 })) return;
  throw new Error(`${node.address} did not become ready:\n${node.logTail()}`);
}

/** Waits until all features of all service instances work steadily after `sinceMs`. Returns false on a timeout. */
async function untilSteady(site: Site, users: Users, sinceMs: number, stop?: AbortSignal): Promise<boolean> {
  const isSteady = ({ options: { name } }: Copy): boolean =>
    FEATURES.every((feature) => {
      const fromMs = resumedMs(users.probes, name, feature, sinceMs);
      return Number.isFinite(resumedMs(users.probes, name, feature, fromMs + STEADY_MS));
    });
  for (const untilMs = performance.now() + RECOVERY_MS_MAX; performance.now() < untilMs && !stop?.aborted;) {
    if (site.copies.every(isSteady)) return true;
    await Promise.all([delay(POLL_MS), ...site.copies.map((copy) => copy.start())]);
  }
  return false;
}

/**
 * The service instances run in pairs, and each pair elects a leader. Returns the instance of each pair that most
 * recently reported being the leader.
 */
function leadersIn(site: Site, claims: readonly Claim[]): Copy[] {
  return site.copies.filter(
    ({ options }) => claims.findLast(({ election }) => election === options.shop)?.copy === options.name,
  );
}
