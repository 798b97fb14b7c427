/**
 * The main flow of `npm run hostile`. Starts the nodes, the well-behaved clients and a liveness probe, then runs the
 * attacks one at a time and evaluates each separately.
 */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { mebibytesText } from '../../src/base/quantities.ts';
import { Certificates } from '../certificates.ts';
import { judgeHistories } from '../chaos/judging.ts';
import { loadFailures } from '../chaos/report.ts';
import type { Figures } from '../chaos/watch.ts';
import { Child } from '../child.ts';
import type { ClusterNode } from '../cluster/cluster-node.ts';
import { machineTime, type ProcessUsage, processUsage, resetPeak } from '../proc.ts';
import { poll } from '../until.ts';
import { type Attack, type Findings, patience, pause } from './attack.ts';
import type { AttackOrder, AttackOutcome } from './attacker.ts';
import { startTargets, type Targets, type TargetsOptions } from './targets.ts';
import { Wire } from './wire.ts';

const EVERY_MS = 250;

/** A liveness probe that polls a node's status on its own connection, and records timeouts and disconnects. */
class Watch {
  /** The memory that the node reports for its keys, logs and sessions. */
  storedBytes = 0;
  readonly #complaints: string[] = [];
  readonly #done: Promise<void>;
  #stopped = false;

  constructor(address: string, caFile: string | undefined) {
    this.#done = this.#run(address, caFile);
  }

  /** Returns the failures since the previous call. */
  complaints(): string[] {
    return this.#complaints.splice(0);
  }

  async #run(address: string, caFile: string | undefined): Promise<void> {
    while (!this.#stopped) {
      await this.#ask(address, caFile).catch((error: Error) => this.#complaints.push(`${address}: ${error.message}`));
      await pause(EVERY_MS);
    }
  }

  async #ask(address: string, caFile: string | undefined): Promise<void> {
    const { wire } = await Wire.login(address, { name: 'watch' }, { caFile });
    for (let id = 1; !this.#stopped; id += 1) {
      const reply = await wire.request('STAT', id, Buffer.alloc(0), patience.hangMs);
      if (wire.closed) throw new Error('a client that only looks was dropped');
      if (reply?.opcode === 'STAD') this.storedBytes = JSON.parse(`${reply.body}`).memory.usedBytes;
      else this.#complaints.push(`${address} did not answer for ${patience.hangMs} ms`);
      await pause(EVERY_MS);
    }
    wire.destroy();
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#done;
  }
}

/** An attack fails the run if the well-behaved clients' p99 or a node's memory growth exceeds these limits. */
const HONEST_P99_MS = 50;
const GROWTH_BYTES: number = 128 * 1024 * 1024;

/** After this warm-up, the memory usage of the nodes and clients is stable. */
const WARM_UP_MS = 4000;
/** The well-behaved clients run for this long before each attack starts. */
const LEAD_MS = 500;
/** The measurement continues this long after an attack, to include the cost of closing its connections. */
const TAIL_MS = 500;
/** The longest wait for resident memory to shrink, because V8 returns collected memory with a delay. */
const QUIET_MS_MAX = 15_000;
const QUIET_STEP_MS = 500;

interface HostileOptions extends Pick<AttackOrder, 'seconds' | 'connections' | 'requests' | 'seed' | 'port'> {
  readonly attacks: readonly Attack[];
  /** The operations per second of the well-behaved clients. */
  readonly rate: number;
}

export interface Row {
  readonly attack: string;
  readonly findings: Findings;
  /** The number of nodes that have exited. */
  readonly crashes: number;
  /**
   * The largest memory growth of any node, at its peak and after the attack. Growth is measured from the start of the
   * run, or from the end of the last attack that exceeded the memory growth limit.
   */
  readonly peakBytes: number;
  readonly growthBytes: number;
  readonly nodeCpuMs: number;
  readonly attackerCpuMs: number;
  /** The CPU time of unrelated processes. If it is high, the measured latencies are unreliable. */
  readonly othersCpuMs: number;
  /** The time for which a hypervisor withheld the cores from this machine. */
  readonly stolenMs: number;
  readonly honest: Figures;
  readonly wallMs: number;
  /** A description of each failed check. */
  readonly failures: readonly string[];
}

/** Runs the attacks, and calls `onRow` with the result of each as soon as it is known. */
export async function runHostile(options: HostileOptions, onRow: (row: Row) => void): Promise<Row[]> {
  const plain = options.attacks.filter(({ needsTls }) => !needsTls);
  const secured = options.attacks.filter(({ needsTls }) => needsTls);
  const rows = plain.length === 0 ? [] : await onOneCluster({ ...options, attacks: plain }, onRow);
  if (secured.length === 0 || rows.some(({ crashes }) => crashes > 0)) return rows;
  using tls = new Certificates();
  return [...rows, ...(await onOneCluster({ ...options, attacks: secured, tls }, onRow))];
}

async function onOneCluster(
  options: HostileOptions & Pick<TargetsOptions, 'tls'>,
  onRow: (row: Row) => void,
): Promise<Row[]> {
  const folder = await mkdtemp(join(tmpdir(), 'keyval-hostile-'));
  const rows: Row[] = [];
  {
    await using targets = await startTargets({ ...options, folder });
    await using stand = new AttackRunner(options, targets);
    await stand.warmUp();
    for (const attack of options.attacks) {
      const row = await stand.oneAttack(attack);
      rows.push(row);
      onRow(row);
      if (row.crashes > 0) break;
    }
  }
  await rm(folder, { recursive: true });
  return rows;
}

class AttackRunner implements AsyncDisposable {
  readonly #options: HostileOptions;
  readonly #targets: Targets;
  readonly #watches: readonly Watch[];
  #baseBytes: readonly number[] = [];

  constructor(options: HostileOptions, targets: Targets) {
    this.#options = options;
    this.#targets = targets;
    this.#watches = targets.order.nodes.map((address) => new Watch(address, targets.caFile));
  }

  async warmUp(): Promise<void> {
    const loads = [this.#targets.load, this.#targets.usersLoad];
    for (const load of loads) await load.begin();
    await pause(WARM_UP_MS);
    for (const load of loads) await load.rest();
    this.#baseBytes = this.#ownBytes('residentBytes');
  }

  async oneAttack(attack: Attack): Promise<Row> {
    const load = attack.isAtGuarded ? this.#targets.usersLoad : this.#targets.load;
    await load.begin();
    await pause(LEAD_MS);
    await load.figures();
    for (const pid of this.#pids) resetPeak(pid);
    const demotions = this.#demotions;
    const before = this.#cpu();
    const startMs = performance.now();
    const { seconds, connections, requests, seed } = this.#options;
    const order = { ...this.#targets.order, seconds, connections, requests, seed, attack: attack.name, share: 1 };
    const { findings, cpuMs: attackerCpuMs } = await runInChild(order);
    await pause(TAIL_MS);
    const honest = await load.figures();
    const wallMs = performance.now() - startMs;
    const after = this.#cpu();
    const nodeCpuMs = after.nodesMs - before.nodesMs;
    const knownMs = nodeCpuMs + attackerCpuMs + after.ownMs - before.ownMs;
    const peakBytes = this.#growth('peakBytes');
    const recorded = await load.rest();
    const growthBytes = await this.#settledGrowth(findings.notes);
    // Reset the memory baseline after excessive growth, so that later attacks do not fail because of this one.
    if (growthBytes > GROWTH_BYTES) this.#baseBytes = this.#ownBytes('residentBytes');
    const { cluster, lone } = this.#targets;
    const crashes = this.#nodes.filter(({ isUp }) => !isUp).length;
    const othersCpuMs = Math.max(0, after.busyMs - before.busyMs - knownMs);
    const row = { attack: attack.name, findings, crashes, peakBytes, growthBytes, nodeCpuMs, attackerCpuMs };
    const failures = [
      ...findings.texts,
      ...(honest.operations > 0 ? [] : ['the honest clients completed no call']),
      ...loadFailures(recorded, await judgeHistories(recorded.histories)),
      ...honest.errors.map(({ code, count, message }) => `honest clients: ${count} × ${code}: ${message}`),
      ...(honest.p99Ms <= (attack.honestP99Ms ?? HONEST_P99_MS) ? [] : [`honest p99 ${honest.p99Ms.toFixed(1)} ms`]),
      ...(growthBytes > GROWTH_BYTES ? [`memory grew by ${mebibytesText(growthBytes)}`] : []),
      ...(this.#demotions > demotions ? ['a node was marked down or set aside'] : []),
      ...(crashes > 0 ? ['a node has ended'] : []),
      ...this.#watches.flatMap((watch) => watch.complaints()),
      ...cluster.complaints,
      ...lone.complaints,
    ];
    return { ...row, othersCpuMs, stolenMs: after.stolenMs - before.stolenMs, honest, wallMs, failures };
  }

  /**
   * Returns how much the nodes' memory has grown after an attack. If the growth is more than allowed, it makes the
   * nodes collect garbage and measures again, because V8 may indefinitely retain the garbage of earlier attacks.
   */
  async #settledGrowth(notes: string[]): Promise<number> {
    await pause(QUIET_STEP_MS);
    const uncollected = this.#growth('residentBytes');
    if (uncollected <= GROWTH_BYTES) return uncollected;
    notes.push(`${mebibytesText(uncollected)} of growth before the nodes were asked to collect garbage`);
    for (const node of this.#nodes) void node.signal('SIGUSR2');
    const limits = { timeoutMs: QUIET_MS_MAX, intervalMs: QUIET_STEP_MS };
    return await poll(
      () => this.#growth('residentBytes'),
      (bytes) => bytes <= GROWTH_BYTES,
      limits,
    );
  }

  /** How often a node has been marked down or set aside. */
  get #demotions(): number {
    return ['member down', 'member set aside'].flatMap((event) => this.#targets.cluster.logged(event)).length;
  }

  get #nodes(): readonly ClusterNode[] {
    return [...this.#targets.cluster.nodes, ...this.#targets.lone.nodes];
  }

  get #pids(): readonly number[] {
    return this.#nodes.map(({ pid }) => pid);
  }

  /** Returns the largest memory growth of any node since the baseline. */
  #growth(what: Memory): number {
    return Math.max(...this.#ownBytes(what).map((bytes, index) => bytes - (this.#baseBytes[index] as number)));
  }

  /** Returns each node's memory minus its stored data. Any client may store data, so that does not count as growth. */
  #ownBytes(what: Memory): number[] {
    return this.#pids.map((pid, index) => processUsage(pid)[what] - (this.#watches[index]?.storedBytes ?? 0));
  }

  #cpu(): Record<'nodesMs' | 'ownMs' | 'busyMs' | 'stolenMs', number> {
    const { user, system } = process.cpuUsage();
    const nodesMs = this.#pids.reduce((sum, pid) => sum + processUsage(pid).cpuMs, 0);
    return { nodesMs, ownMs: (user + system) / 1000, ...machineTime() };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#watches.map((watch) => watch.stop()));
  }
}

type Memory = Exclude<keyof ProcessUsage, 'cpuMs'>;

/** Runs an attack in a new process, so that none of its connections or timers affect the next attack. */
async function runInChild(order: AttackOrder): Promise<AttackOutcome> {
  await using attacker = new Child(new URL('./attacker.ts', import.meta.url), { isLowPriority: true });
  return await attacker.ask<AttackOutcome>(order);
}
