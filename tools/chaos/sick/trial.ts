/**
 * The child process that runs one case of the sick scenario, or one catch-up. It is the first process of its own
 * namespaces, so the kernel removes the hosts and their nodes when it exits.
 */
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { answerQuestions } from '../../child.ts';
import { Hosts, ipOf } from '../../hosts/hosts.ts';
import { runLoops } from '../../load.ts';
import { until } from '../../until.ts';
import type { Case, Setup } from './cases.ts';
import { faultNamed, targetOf } from './faults.ts';
import { judge, type Verdict } from './judge.ts';
import { SteadyLoad } from './load.ts';
import type { Layout, System } from './system.ts';

export interface FaultTrial extends Case {
  /** The duration of the fault, or null for its default. */
  readonly seconds: number | null;
  /** True to accept gaps of any length. */
  readonly ignoreGaps: boolean;
}

export interface CatchUpTrial extends Setup {
  readonly bytes: number;
  readonly roundTripMs: number;
}

const PAUSE_MS = 1000;
/** How long the healthy p99 is measured if a target refers to it. It gets as many samples as the p99 of the fault. */
const BASELINE_MS = 10_000;
/** After a kill, the load continues for this much longer than the permitted gap. */
const AFTER_GAP_MS = 4000;
const ANY_GAP = { readGapMs: Infinity, writeGapMs: Infinity };
const CATCH_UP_VALUE_BYTES = 16_000;

answerQuestions(({ trial, folder }: { trial: FaultTrial | CatchUpTrial; folder: string }) =>
  'fault' in trial ? runFault(trial, folder) : measureCatchUp(trial, folder),
);

async function startSystem(hosts: Hosts, setup: Setup, folder: string, layout: Layout = {}): Promise<System> {
  if (setup.system === 'etcd') return new (await import('./etcd.ts')).EtcdSystem(hosts, folder);
  return (await import('./keyval.ts')).KeyvalSystem.start(hosts, setup, folder, layout);
}

async function runFault(trial: FaultTrial, folder: string): Promise<Verdict> {
  const { role, kill } = trial;
  const fault = faultNamed(trial.fault);
  const target = targetOf(trial);
  const hosts = await Hosts.start(trial.nodes, folder);
  const system = await startSystem(hosts, trial, folder, fault.layout);
  const sick = role === null ? -1 : await system.arrange(role);
  const client = await system.connect(sick);
  const load = new SteadyLoad(client);
  const needsBaseline = target.fastFromMs !== undefined;
  await load.acquireLocks();
  if (needsBaseline) await load.warmUp();
  await load.runUntil(delay(PAUSE_MS));
  const healthy = await load.runUntil(delay(needsBaseline ? BASELINE_MS : PAUSE_MS));
  if (role !== null && (await system.roleOf(sick)) !== role)
    throw new Error(`${ipOf(sick)} did not remain ${role} until the fault`);

  let isOver = false;
  const faultAt = new Date();
  const applied = Promise.allSettled([
    fault.apply({ hosts, system, client, sick, isOver: () => isOver }, trial.amount),
  ]);
  if (kill !== null) {
    const killed = killPartner(system, sick, kill);
    void load.runUntil(killed);
    await killed;
  }
  const callsFrom = new Date();
  const defaultMs = kill === null ? 1000 * fault.seconds(trial) : (target.writeGapMs ?? 0) + AFTER_GAP_MS;
  const durationMs = trial.seconds === null ? defaultMs : 1000 * trial.seconds;
  const calls = await load.runUntil(fault.isGradual ? applied.then(() => delay(durationMs)) : delay(durationMs));
  const { lostLocks } = load;
  writeFileSync(
    join(folder, 'calls.json'),
    JSON.stringify({ sick: role && ipOf(sick), faultAt, callsFrom, healthy, calls }),
  );

  isOver = true;
  const [outcome] = await applied;
  const setAside = system.setAside.map(
    ({ host, reason, unixMs }) =>
      `${host === sick ? '' : `healthy ${ipOf(host)} for `}${reason} at ${((unixMs - faultAt.getTime()) / 1000).toFixed(1)} s`,
  );
  hosts.wire.set(hosts.all, hosts.all, {});
  for (const host of hosts.servers) hosts.setSyncTime(host, 0);
  const lostWrites = await load.countLostWrites();
  const { figures, misses } = judge(trial.ignoreGaps ? { ...target, ...ANY_GAP } : target, {
    healthy,
    calls,
    lostLocks,
    lostWrites,
    setAside,
  });
  const problems = outcome.status === 'rejected' ? [`${trial.fault} ended early: ${outcome.reason}`] : [];
  // etcd is only measured, because the targets are keyval's.
  return { figures, misses: [...(trial.system === 'etcd' ? [] : misses), ...problems, ...system.complaints] };
}

/** Waits until the sick node has been set aside and has fallen behind, and then kills another replica of its data. */
async function killPartner(system: System, sick: number, role: 'primary' | 'backup'): Promise<void> {
  const isAside = async (): Promise<boolean> =>
    system.setAside.some(({ host }) => host === sick) && (await system.roleOf(sick)) === 'backup';
  await until(isAside, { goal: `${ipOf(sick)} is set aside and leads nothing`, intervalMs: 250 });
  await delay(PAUSE_MS);
  await system.kill(await system.partnerOf(sick, role));
}

/**
 * Returns the seconds from the restart of a distant node until it holds all keys that were written while it was down.
 */
async function measureCatchUp(trial: CatchUpTrial, folder: string): Promise<number> {
  const hosts = await Hosts.start(trial.nodes, folder);
  const system = await startSystem(hosts, trial, folder);
  const distant = await system.arrange('backup');
  const client = await system.connect(distant);
  await system.kill(distant);
  const count = Math.ceil(trial.bytes / CATCH_UP_VALUE_BYTES);
  await runLoops({ loops: 16, count }, (index) =>
    client.put(`key/${index}`, randomBytes(0.75 * CATCH_UP_VALUE_BYTES).toString('base64')),
  );
  hosts.wire.set([distant], hosts.servers, { roundTripMs: trial.roundTripMs });
  const startMs = performance.now();
  system.launch(distant);
  await until(async () => (await system.countKeys(distant)) >= count, {
    goal: `${ipOf(distant)} has caught up`,
    intervalMs: 200,
    timeoutMs: 1_800_000,
  });
  const seconds = (performance.now() - startMs) / 1000;
  if (system.complaints.length > 0) throw new Error(system.complaints.join('\n'));
  return seconds;
}
