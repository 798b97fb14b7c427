/**
 * Runs one seed of the gossip simulation. Members write, delete and make quorum calls under random faults. The run has
 * three phases. After each, all faults are lifted and the members must converge.
 *
 * Datagrams are lost, duplicated, reordered, replayed or mixed with garbage. The network is cut in both directions, in
 * one, or only for UDP or TCP. Members are killed, restarted, stopped, paused or slowed down, and their clocks can be
 * wrong by up to a year.
 */
import type { Prng } from '../../../src/base/prng.ts';
import { pick } from '../../../src/testing/cluster/swarm.ts';
import type { World } from '../../../src/testing/world/world.ts';
import { NO_PACKET_FAULTS } from './lossy-network.ts';
import { MapModel } from './map-model.ts';
import { QuorumModel } from './quorum-model.ts';
import { SimGossip } from './sim-gossip.ts';
import type { MemberOptions, SimMember } from './sim-member.ts';

const PHASES = 3;
const PHASE_MS = 60_000;
const FAULT_MS_MAX = 50_000;
const HEALED_WITHIN_MS = 120_000;
const HOUR_MS = 3_600_000;
const YEAR_MS: number = 365 * 24 * HOUR_MS;
const MEMBERS_MAX = 12;
/** A DNS name that resolves to all members, like a headless service in Kubernetes. */
const SERVICE = 'members.test';

export interface FaultRunResult {
  /**
   * The simulation's state after the run, including the violated invariant (if any), the trace and a hash of all
   * events.
   */
  readonly world: World;
  /** How many faults and operations of each kind occurred in the run. */
  readonly counts: ReadonlyMap<string, number>;
}

export function runFaults(seed: number, trace = false): Promise<FaultRunResult> {
  return new FaultRun(seed, trace).run();
}

class FaultRun {
  readonly #sim: SimGossip;
  readonly #random: Prng;
  readonly #map: MapModel;
  readonly #quorums: QuorumModel;
  readonly #counts: Map<string, number> = new Map();
  /** The functions that end the active faults. */
  readonly #heals: Set<() => void> = new Set();
  readonly #ending: Set<SimMember> = new Set();
  readonly #keys: number;
  #lastValue = 0;

  constructor(seed: number, trace: boolean) {
    this.#sim = new SimGossip({ seed, trace, secret: seed % 2 === 0 ? 'a secret' : null });
    const { world } = this.#sim;
    this.#random = world.random('fault run');
    this.#map = new MapModel(world);
    this.#quorums = new QuorumModel(world);
    this.#sim.watchers.add(this.#map);
    this.#keys = pick(this.#random, [3, 20, 100]);
  }

  async run(): Promise<FaultRunResult> {
    const { world } = this.#sim;
    try {
      for (let left = 3 + this.#random.below(6); left > 0; left -= 1) this.#start({});
      await this.#sim.converge(HEALED_WITHIN_MS);
      for (let phase = 0; phase < PHASES; phase += 1) await this.#phase();
    } catch (error) {
      // Report the exception as a crash. If a check has already failed the run, that earlier failure is kept.
      world.fail('crash', (error as Error).stack ?? String(error));
    }
    this.#counts.set('quorum reads judged', this.#quorums.readsJudged);
    return { world, counts: this.#counts };
  }

  async #phase(): Promise<void> {
    const sim = this.#sim;
    const faults = Object.entries(this.#faults()).filter(() => this.#random.below(3) > 0);
    const [duplicates, reordering, replays, garbage] = Array.from({ length: 4 }, () => pick(this.#random, [0, 0.1]));
    Object.assign(sim.network.faults, {
      loss: pick(this.#random, [0, 0.1, 0.3]),
      duplicates,
      reordering,
      replays,
      garbage,
    });
    for (const untilMs = sim.world.nowMs + PHASE_MS; sim.world.nowMs < untilMs;) {
      await sim.run(this.#random.float() * pick(this.#random, [5, 100, 1000]));
      const available = sim.members.filter((member) => member.process.state === 'running' && !this.#ending.has(member));
      if (available.length === 0) continue;
      const member = pick(this.#random, available);
      if (faults.length > 0 && this.#random.below(30) === 0) {
        const [name, fault] = pick(this.#random, faults);
        this.#note(name, member.name);
        fault(member);
      } else this.#call(member);
    }
    if (this.#random.below(4) === 0) await this.#suspend();
    for (const heal of this.#heals) heal();
    Object.assign(sim.network.faults, NO_PACKET_FAULTS);
    this.#note('healings', 'all');
    await sim.run(10_000);
    await sim.converge(HEALED_WITHIN_MS);
    this.#map.judge(sim.members);
  }

  /**
   * Suspends all machines for hours, and resumes them with the network still partitioned. Tombstones then expire before
   * they have reached all members.
   */
  async #suspend(): Promise<void> {
    const sim = this.#sim;
    const forMs = pick(this.#random, [2, 26]) * HOUR_MS;
    const cuts = sim.members.map((member) => sim.cut([member]));
    for (const heal of this.#heals) heal();
    await sim.run(10_000);
    this.#note('hours apart', `${forMs} ms`);
    for (const member of sim.members) member.pause(forMs);
    await sim.run(forMs + 70_000);
    for (const heal of cuts) heal();
  }

  #call(member: SimMember): void {
    const random = this.#random;
    this.#lastValue += 1;
    const value = `v${this.#lastValue}`.padEnd(random.below(8) === 0 ? random.below(4000) : 0);
    const deletes = random.below(3) === 0;
    const kind = pick(this.#random, ['writes', 'writes', 'quorum sets', 'quorum gets']);
    const key = kind === 'writes' ? `k${random.below(this.#keys)}` : `q${random.below(2)}`;
    this.#note(kind, `${member.name} ${key} v${this.#lastValue}`);
    if (kind === 'writes') this.#map.write(member, key, deletes && member.get(key) !== undefined ? null : value);
    else if (kind === 'quorum sets') void this.#quorums.set(member, key, deletes && key === 'q0' ? null : value);
    else void this.#quorums.get(member, key);
  }

  #faults(): Record<string, (member: SimMember) => void> {
    const sim = this.#sim;
    const random = this.#random;
    const some = (): SimMember[] => sim.members.filter(() => random.below(2) === 0);
    return {
      cuts: (member) => this.#undoLater(sim.cut([member, ...some()])),
      'one-way cuts': (member) => this.#undoLater(sim.cutOneWay([member, ...some()], some())),
      'UDP blocked': (member) => this.#undoLater(sim.cut([member], 'udp')),
      'TCP blocked': (member) => this.#undoLater(sim.cut([member], 'tcp')),
      pauses: (member) => member.pause(random.below(10_000)),
      'slow members': (member) => this.#undoLater(member.slowDown(3000, 1000)),
      'clock jumps': (member) => member.machine.jump(this.#clockOffsetMs()),
      restarts: (member) => this.#restart(member),
      kills: (member) => {
        member.kill(random.below(2) === 0);
        this.#undoLater(() => this.#restart(member));
      },
      ends: (member) => {
        this.#ending.add(member);
        void member.end().then(() => this.#start({}));
      },
      joins: () => sim.members.length < MEMBERS_MAX && this.#start({}),
    };
  }

  #undoLater(undo: () => void): void {
    const heal = (): void => {
      if (this.#heals.delete(heal)) undo();
    };
    this.#heals.add(heal);
    this.#sim.world.schedule(null, this.#random.below(FAULT_MS_MAX), heal);
  }

  #restart(member: SimMember): void {
    member.kill();
    this.#start({ name: member.name, host: member.host });
  }

  #start(options: Partial<MemberOptions>): void {
    const sim = this.#sim;
    const clockRate = 0.999 + this.#random.float() * 0.002;
    sim.start({ join: [SERVICE], clockOffsetMs: this.#clockOffsetMs(), clockRate, ...options });
    sim.names.set(
      SERVICE,
      sim.members.map(({ address }) => address),
    );
  }

  #clockOffsetMs(): number {
    return Math.round((2 * this.#random.float() - 1) * pick(this.#random, [50, 50, 5000, YEAR_MS]));
  }

  #note(kind: string, what: string): void {
    this.#counts.set(kind, (this.#counts.get(kind) ?? 0) + 1);
    this.#sim.world.trace.line('world', `${kind}: ${what}`);
  }
}
