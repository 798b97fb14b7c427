/**
 * The main flow of `npm run hostile`. Starts the nodes, the well-behaved clients and a liveness probe, then runs the
 * attacks one at a time and evaluates each separately.
 */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Certificates } from '../certificates.ts';
import { judgeHistories } from '../chaos/judging.ts';
import type { Recorded } from '../chaos/load-thread.ts';
import { loadFailures } from '../chaos/report.ts';
import type { Figures } from '../chaos/watch.ts';
import { Child } from '../child.ts';
import type { ClusterNode } from '../cluster/cluster-node.ts';
import { machineTime } from '../machine-time.ts';
import { factsOf, forgetPeak, type ProcessFacts } from '../process-facts.ts';
import { type Attack, type Findings, pause } from './attack.ts';
import type { AttackOrder, AttackOutcome } from './attacker.ts';
import { startTargets, type Targets, type TargetsOptions } from './targets.ts';
import { Watch } from './watch.ts';

/** What must hold. */
const HONEST_P99_MS = 50;
const GROWTH_BYTES: number = 128 * 1024 * 1024;

/** The nodes and the clients have reached their usual size after this. */
const WARM_UP_MS = 4000;
/** Before each attack: the honest clients are under way again. */
const LEAD_MS = 500;
/** Behind each attack: what its last step and the end of its connections cost the honest clients counts too. */
const TAIL_MS = 500;
/** Memory that was collected reaches the system a little later: looked at until then. */
const QUIET_MS_MAX = 15_000;
const QUIET_STEP_MS = 500;

export interface HostileOptions extends Pick<AttackOrder, 'seconds' | 'connections' | 'requests' | 'seed' | 'port'> {
  readonly attacks: readonly Attack[];
  /** Operations a second of the honest clients. */
  readonly rate: number;
}

export interface Row {
  readonly attack: string;
  readonly findings: Findings;
  /** Nodes that have ended. */
  readonly crashes: number;
  /** Of the node that grew most, since the start of the run or the last growth past the limit: at its highest, and afterwards. */
  readonly peakBytes: number;
  readonly growthBytes: number;
  readonly nodeCpuMs: number;
  readonly attackerCpuMs: number;
  /** Of whatever else ran on the machine: where it is much, times of the honest clients say little. */
  readonly othersCpuMs: number;
  readonly honest: Figures;
  readonly wallMs: number;
  /** All that did not hold. */
  readonly failures: readonly string[];
}

/** `told` gets each row as it is done. */
export async function runHostile(options: HostileOptions, told: (row: Row) => void): Promise<Row[]> {
  const plain = options.attacks.filter(({ needsTls }) => !needsTls);
  const secured = options.attacks.filter(({ needsTls }) => needsTls);
  const rows = plain.length === 0 ? [] : await onOneCluster({ ...options, attacks: plain }, told);
  if (secured.length === 0 || rows.some(({ crashes }) => crashes > 0)) return rows;
  using tls = new Certificates();
  return [...rows, ...(await onOneCluster({ ...options, attacks: secured, tls }, told))];
}

async function onOneCluster(
  options: HostileOptions & Pick<TargetsOptions, 'tls'>,
  told: (row: Row) => void,
): Promise<Row[]> {
  const folder = await mkdtemp(join(tmpdir(), 'keyval-hostile-'));
  const rows: Row[] = [];
  {
    await using targets = await startTargets({ ...options, folder });
    await using stand = new Stand(options, targets);
    await stand.warmUp();
    for (const attack of options.attacks) {
      const row = await stand.oneAttack(attack);
      rows.push(row);
      told(row);
      if (row.crashes > 0) break;
    }
  }
  await rm(folder, { recursive: true });
  return rows;
}

class Stand implements AsyncDisposable {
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
    for (const pid of this.#pids) forgetPeak(pid);
    const before = this.#cpu();
    const startMs = performance.now();
    const { seconds, connections, requests, seed } = this.#options;
    const order = { ...this.#targets.order, seconds, connections, requests, seed, attack: attack.name, share: 1 };
    const { findings, cpuMs: attackerCpuMs } = await carryOut(order);
    await pause(TAIL_MS);
    const honest = await load.figures();
    const wallMs = performance.now() - startMs;
    const after = this.#cpu();
    const nodeCpuMs = after.nodesMs - before.nodesMs;
    const knownMs = nodeCpuMs + attackerCpuMs + after.ownMs - before.ownMs;
    const peakBytes = this.#growth('peakBytes');
    const recorded = await load.rest();
    const growthBytes = await this.#quiet(findings.notes);
    // One attack's growth is not held against those that follow.
    if (growthBytes > GROWTH_BYTES) this.#baseBytes = this.#ownBytes('residentBytes');
    const { cluster, lone } = this.#targets;
    const crashes = this.#nodes.filter(({ isUp }) => !isUp).length;
    const othersCpuMs = Math.max(0, after.machineMs - before.machineMs - knownMs);
    const row = { attack: attack.name, findings, crashes, peakBytes, growthBytes, nodeCpuMs, attackerCpuMs };
    const failures = [
      ...findings.texts,
      ...(await lost(recorded)),
      ...honest.errors.map(({ code, count, message }) => `honest clients: ${count} × ${code}: ${message}`),
      ...(attack.timed !== false && honest.p99Ms > HONEST_P99_MS ? [`honest p99 ${honest.p99Ms.toFixed(1)} ms`] : []),
      ...(growthBytes > GROWTH_BYTES ? [`memory grew by ${Math.round(growthBytes / 2 ** 20)} MiB`] : []),
      ...(crashes > 0 ? ['a node has ended'] : []),
      ...this.#watches.flatMap((watch) => watch.complaints()),
      ...cluster.complaints,
      ...lone.complaints,
    ];
    return { ...row, othersCpuMs, honest, wallMs, failures };
  }

  /**
   * Gives the growth when it has settled, or will not. Where it is too much the nodes collect their garbage first: V8 keeps
   * that of all earlier attacks, and a young generation of up to 128 MiB, for as long as it likes.
   */
  async #quiet(notes: string[]): Promise<number> {
    await pause(QUIET_STEP_MS);
    const uncollected = this.#growth('residentBytes');
    if (uncollected <= GROWTH_BYTES) return uncollected;
    notes.push(`${Math.round(uncollected / 2 ** 20)} MiB of growth before the nodes were told to collect garbage`);
    for (const node of this.#nodes) void node.signal('SIGUSR2');
    const untilMs = performance.now() + QUIET_MS_MAX;
    while (this.#growth('residentBytes') > GROWTH_BYTES && performance.now() < untilMs) await pause(QUIET_STEP_MS);
    return this.#growth('residentBytes');
  }

  get #nodes(): readonly ClusterNode[] {
    return [...this.#targets.cluster.nodes, ...this.#targets.lone.nodes];
  }

  get #pids(): readonly number[] {
    return this.#nodes.map(({ pid }) => pid);
  }

  /** Of the node that grew most. */
  #growth(what: Memory): number {
    return Math.max(...this.#ownBytes(what).map((bytes, index) => bytes - (this.#baseBytes[index] as number)));
  }

  /** Memory of each node beyond what it stores: what attacks have stored, as any client may, is no growth of its own. */
  #ownBytes(what: Memory): number[] {
    return this.#pids.map((pid, index) => factsOf(pid)[what] - (this.#watches[index]?.storedBytes ?? 0));
  }

  #cpu(): { readonly nodesMs: number; readonly ownMs: number; readonly machineMs: number } {
    const { user, system } = process.cpuUsage();
    const nodesMs = this.#pids.reduce((sum, pid) => sum + factsOf(pid).cpuMs, 0);
    return { nodesMs, ownMs: (user + system) / 1000, machineMs: machineTime().busyMs };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#watches.map((watch) => watch.stop()));
  }
}

type Memory = Exclude<keyof ProcessFacts, 'cpuMs'>;

/** A new process for each attack: nothing of one is left when the next begins. */
async function carryOut(order: AttackOrder): Promise<AttackOutcome> {
  await using attacker = new Child(new URL('./attacker.ts', import.meta.url));
  return await attacker.ask<AttackOutcome>(order);
}

/** What the honest clients have found to be wrong. */
async function lost(recorded: Recorded): Promise<string[]> {
  return loadFailures(recorded, await judgeHistories(recorded.histories));
}
