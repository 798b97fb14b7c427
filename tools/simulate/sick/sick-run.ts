/**
 * Gives a healthy cluster one lasting fault, and checks its progress while the fault lasts: the targets in
 * sicknesses.ts hold, no lock is lost, no healthy node is set aside, and two replicas stay in sync. Some runs then kill
 * a second node. After the fault, every node must return.
 */
import type { ClusterMap } from '../../../src/cluster/cluster-map.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { chance, pick } from '../../../src/testing/cluster/swarm.ts';
import { newestMapOf } from '../../../src/testing/observers/newest-state.ts';
import { RunPart } from '../scenario/run-part.ts';
import { commanderOf, healthProblemOf } from '../scenario/wholeness.ts';
import type { Workload } from '../scenario/workload.ts';
import type { SickPlan } from './plan.ts';
import { SICKNESSES, type Sickness, type Site } from './sicknesses.ts';
import { type Call, gapMsOf, latencyMsOf, latencyText, TimedCalls, timelineOf } from './timed-calls.ts';

const START_MS_MAX = 30_000;
/** The time for which the latency of the healthy cluster is measured. */
const HEALTHY_MS = 3000;
const WATCH_MS = 10;
const IN_SYNC_MIN = 2;
/** The gap that is allowed after a second node is killed: a fixed time and a number of the victim's round trips. */
const KILL_GAP = { ms: 3000, roundTrips: 10 } as const;
/**
 * The time within which all nodes must return after the fault. A node has to prove healthy for up to five minutes,
 * measured on a clock that may be slow.
 */
const RETURN_MS_MAX = 360_000;

export class SickRun extends RunPart {
  readonly #plan: SickPlan;
  readonly #sickness: Sickness;
  readonly #timed: TimedCalls = new TimedCalls(this.load);
  readonly #random = this.world.random('sick run');
  readonly #figures: string[] = [];
  readonly #setAside: Set<string> = new Set();
  #killed: Seat | null = null;

  constructor(load: Workload, plan: SickPlan) {
    super(load);
    this.#plan = plan;
    this.#sickness = SICKNESSES[plan.kind];
  }

  /** Runs the fault for `forMs`, and returns a line that describes the case and its measurements. */
  async run(forMs: number): Promise<string> {
    const { kind, size, role, callsPerSecond } = this.#plan;
    const { nodes, store } = this.cluster.settings;
    await this.runUntil('progress', START_MS_MAX, () => this.#healthProblem);
    await this.#timed.start(callsPerSecond);
    if (this.world.breach === null) await this.#runFault(await this.#assignRole(), forMs);
    for (const line of timelineOf(this.#timed.calls)) this.world.trace.line('calls', line);
    const about = `${kind}${size === 0 ? '' : ` ${size}`}, ${role}, ${nodes} nodes, ${store?.mode ?? 'no store'}, ${callsPerSecond} calls/s`;
    return `${about}: ${this.#figures.join(', ')}`;
  }

  async #runFault(site: Site, forMs: number): Promise<void> {
    const { world } = this;
    const { kind, size, hasKill } = this.#plan;
    const healthy = await this.#timed.measure(HEALTHY_MS + 1000 * this.#random.float());
    const primaries = this.#primariesOf(site.victim);
    const startMs = world.nowMs;
    const commander = commanderOf(this.cluster)?.host;
    world.trace.line(
      'fault',
      `${kind} ${size} starts at ${site.victim.host}, which has ${primaries} primaries; the commander is ${commander}`,
    );
    const end = this.#sickness.inject(site, size);
    // Without a store, a faulty disk goes unused until the cluster map changes.
    if (site.victim.disk.syncMs > 0 && chance(this.#random, 0.7)) this.#timed.useLongLeases();
    this.#watchMap(site, startMs);
    const calls = await this.#timed.measure(forMs);
    if (world.breach !== null) return;
    const { graceMs = 0, fastAfterMs } = this.#sickness;
    const after = (ms: number): Call[] => calls.filter((call) => call.startMs >= startMs + ms);
    this.#checkLocks();
    this.#checkService(after(graceMs));
    if (fastAfterMs) this.#checkLatency(healthy, after(fastAfterMs[primaries > 0 ? 'primary' : 'backup']));
    if (hasKill && world.breach === null) await this.#killSecond(site);
    if (world.breach !== null) return;
    world.trace.line('fault', `${kind} ends`);
    end();
    await this.#mustReturn();
  }

  get #map(): ClusterMap {
    return newestMapOf(this.cluster) as ClusterMap;
  }

  get #healthProblem(): string | null {
    const problem = healthProblemOf(this.cluster);
    if (problem !== null) return problem;
    const aside = this.#map.members.find((member) => member?.aside !== undefined);
    return aside ? `${aside.address} is set aside` : null;
  }

  #slotOf({ address }: Seat): number {
    return this.#map.members.findIndex((member) => member?.address === address);
  }

  #primariesOf(seat: Seat): number {
    return this.#map.partitions.filter(({ primary }) => primary === this.#slotOf(seat)).length;
  }

  /** Chooses the node with the most or the fewest primaries as the victim, and moves the commander to or from it. */
  async #assignRole(): Promise<Site> {
    const { cluster } = this;
    const { role } = this.#plan;
    const sharePartition = (...seats: Seat[]): boolean =>
      this.#map.partitions.some(({ isr }) => seats.every((seat) => isr.includes(this.#slotOf(seat))));
    const ranked = cluster.seats
      .filter((seat) => sharePartition(seat))
      .sort((a, b) => this.#primariesOf(a) - this.#primariesOf(b));
    const victim = ranked.at(role === 'primary' || role === 'both' ? -1 : 0) as Seat;
    const others = cluster.seats.filter((seat) => seat !== victim);
    const commander = role === 'commander' || role === 'both' ? victim : pick(this.#random, others);
    await this.runUntil('progress', START_MS_MAX, () => {
      const current = commanderOf(cluster);
      if (current === commander) return this.#healthProblem;
      if (current !== null) transferLeadership(current, commander);
      return `${commander.host} has not become the commander`;
    });
    return {
      cluster,
      victim,
      peer: pick(
        this.#random,
        others.filter((seat) => sharePartition(seat, victim)),
      ),
    };
  }

  /** Checks the members that are set aside and the in-sync sets, from now until the run ends. */
  #watchMap(site: Site, startMs: number, checked: ClusterMap | null = null): void {
    const { world } = this;
    const map = this.#map;
    world.schedule(null, WATCH_MS, () => this.#watchMap(site, startMs, map));
    if (map === checked) return;
    for (const seat of this.cluster.seats) {
      const reason = map.members[this.#slotOf(seat)]?.aside?.reason;
      if (reason === undefined || this.#setAside.has(seat.host)) continue;
      this.#setAside.add(seat.host);
      this.#figures.push(`set aside (${reason}) after ${Math.round(world.nowMs - startMs)} ms`);
      if (seat !== this.#killed && !this.#sickness.suspects.some((suspect) => site[suspect] === seat))
        world.fail('sick: false alarm', `${seat.host} is healthy, but was set aside because of ${reason}`);
    }
    // Nodes that are dead or unreachable leave the in-sync sets, however small these become.
    if (this.#killed !== null || this.#plan.kind === 'forget') return;
    const id = map.partitions.findIndex(({ isr, min }) => isr.length < Math.max(min, IN_SYNC_MIN));
    if (id >= 0)
      world.fail('sick: too few replicas', `partition ${id} is in sync only in slots [${map.partitions[id]?.isr}]`);
  }

  #checkLocks(): void {
    const { locks } = this.#timed;
    const lost = locks.filter(({ held }) => !held);
    if (lost.length > 0)
      this.world.fail(
        'sick: lost lock',
        `${lost.length} of ${locks.length} locks were lost: ${lost[0]?.signal.reason}`,
      );
  }

  #checkService(calls: readonly Call[]): void {
    const { gapMs } = this.#sickness;
    const failed = calls.filter(({ error }) => error !== null);
    this.#figures.push(`${failed.length} of ${calls.length} calls failed`, `gap ${latencyText(gapMsOf(calls))} ms`);
    if (gapMs === undefined) {
      const [first] = failed;
      if (first) this.world.fail('sick: failed call', `${failed.length} calls failed, first ${JSON.stringify(first)}`);
      return;
    }
    const isThrough = this.cluster.settings.store?.mode === 'through';
    const reads = calls.filter(({ kind }) => kind === 'get');
    this.#checkGap('sick: gap', calls, isThrough ? gapMs.through : gapMs.memory);
    this.#checkGap('sick: gap in reads', reads, gapMs.memory);
  }

  #checkGap(rule: string, calls: readonly Call[], limitMs: number): void {
    const gapMs = gapMsOf(calls);
    if (gapMs > limitMs)
      this.world.fail(rule, `a partition did not serve for ${latencyText(gapMs)} ms; the limit is ${limitMs} ms`);
  }

  #checkLatency(healthy: readonly Call[], settled: readonly Call[]): void {
    const healthyMs = latencyMsOf(healthy, 'put', 99);
    const settledMs = latencyMsOf(settled, 'put', 99);
    const text = `put p99 ${latencyText(settledMs)} ms (healthy: ${latencyText(healthyMs)} ms)`;
    this.#figures.push(text);
    if (settledMs > 2 * healthyMs) this.world.fail('sick: slow puts', `${text}; it may at most double`);
  }

  /** Kills a node that shares a partition with the victim. The observers and the history reveal any lost write. */
  async #killSecond({ peer }: Site): Promise<void> {
    const { seats } = this.cluster;
    this.#killed = peer;
    this.cluster.crashNode(peer, chance(this.#random, 0.5));
    const limitMs = KILL_GAP.ms + KILL_GAP.roundTrips * (this.#sickness.roundTripMs?.(this.#plan.size) ?? 0);
    const calls = await this.#timed.measure(limitMs + 2000);
    this.#figures.push(`gap ${latencyText(gapMsOf(calls))} ms after a kill`);
    const syncing = seats.filter(({ node, disk }) => node !== null && Number.isFinite(disk.syncMs));
    if (2 * syncing.length > seats.length) this.#checkGap('sick: gap after a kill', calls, limitMs);
  }

  async #mustReturn(): Promise<void> {
    const { world } = this;
    const endMs = world.nowMs;
    this.#timed.stop();
    if (this.#killed !== null) this.cluster.startNode(this.#killed);
    await this.runUntil('sick: no return', RETURN_MS_MAX, () => this.#healthProblem);
    this.#figures.push(`healthy ${Math.round(world.nowMs - endMs)} ms after the fault`);
    if (this.#killed === null) this.#checkLocks();
  }
}

/** Makes the commander hand over to `to`, by hiding its other peers while it chooses a successor. */
export function transferLeadership(from: Seat, to: Seat): void {
  if (from.node === null) return;
  const { control } = from.node.context;
  const { peers } = control;
  const { withNode } = peers;
  const wanted = from.node.clusterMap?.members.find((member) => member?.address === to.address)?.id;
  peers.withNode = (id): ReturnType<typeof withNode> => (id === wanted ? withNode.call(peers, id) : null);
  control.transferLeadership();
  peers.withNode = withNode;
}
