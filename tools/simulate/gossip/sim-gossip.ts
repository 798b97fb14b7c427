/**
 * A simulated gossip cluster. It starts members, partitions the network, advances time, and reports differences between
 * the members' states.
 */
import { hashBytes } from '../../../src/base/bytes.ts';
import { World } from '../../../src/testing/world/world.ts';
import { LossyNetwork, type PacketFaults } from './lossy-network.ts';
import { SimCipher } from './sim-cipher.ts';
import { type MemberOptions, SimMember, type Surroundings, type Watcher } from './sim-member.ts';

export interface SimGossipOptions extends Partial<PacketFaults> {
  readonly seed?: number;
  readonly secret?: string | null;
  /** If true, records every change, suspicion and log line in `world.trace`. */
  readonly trace?: boolean;
}

const STARTS_APART_MS = 37;

export class SimGossip implements Surroundings {
  readonly world: World;
  readonly network: LossyNetwork;
  readonly cipher: SimCipher;
  readonly names: Map<string, readonly string[]> = new Map();
  readonly watchers: Set<Watcher> = new Set();
  readonly #started: SimMember[] = [];
  readonly #secret: string | null;

  constructor({ seed = 1, secret = null, trace = false, ...faults }: SimGossipOptions = {}) {
    this.world = new World(seed, { trace });
    this.network = new LossyNetwork(this.world);
    this.cipher = new SimCipher(this.world);
    this.#secret = secret;
    Object.assign(this.network.faults, faults);
  }

  /** The members whose process is running or paused, oldest first. */
  get members(): SimMember[] {
    return this.#started.filter(({ process }) => process.state !== 'dead');
  }

  /** Starts a member. By default it runs on a new machine and joins the oldest member. */
  start(options: Partial<MemberOptions> = {}): SimMember {
    const number = this.#started.length + 1;
    const member = new SimMember(this, number, {
      name: `m${number}`,
      host: `10.0.${number >> 8}.${number & 255}`,
      cluster: 'simulated',
      secret: this.#secret,
      join: this.members.slice(0, 1).map(({ address }) => address),
      ...options,
    });
    this.#started.push(member);
    return member;
  }

  /** Starts `count` members one after the other, and waits until all members have the same values and member lists. */
  async grow(count: number, withinMs = 120_000): Promise<SimMember[]> {
    const added: SimMember[] = [];
    while (added.length < count) {
      added.push(this.start());
      await this.run(STARTS_APART_MS);
    }
    await this.converge(withinMs);
    return added;
  }

  /** Kills a member, and starts a new process with the same name and address. */
  restart(member: SimMember, options: Partial<MemberOptions> = {}): SimMember {
    member.kill();
    return this.start({ ...member.options, ...options });
  }

  // ---- faults; each method returns a function that ends the fault

  /** Blocks the traffic between the machines of `side` and all other machines. */
  cut(side: readonly SimMember[], only?: 'udp' | 'tcp'): () => void {
    const hosts = new Set(side.map(({ host }) => host));
    return this.network.block(
      (from, to, protocol) => (only ?? protocol) === protocol && hosts.has(from) !== hosts.has(to),
    );
  }

  cutOneWay(senders: readonly SimMember[], receivers: readonly SimMember[]): () => void {
    const mute = new Set(senders.map(({ host }) => host));
    const deaf = new Set(receivers.map(({ host }) => host));
    return this.network.block((from, to) => mute.has(from) && deaf.has(to));
  }

  // ---- advancing time; each method throws if a check has failed

  /**
   * Advances the simulation by `forMs`, or until `done` returns true. `done` is called after every event. Returns true
   * if `done` ended the wait.
   */
  async run(forMs: number, done?: () => boolean): Promise<boolean> {
    const isDone = await this.world.run(forMs, done);
    const { breach, seed } = this.world;
    if (breach === null) return isDone;
    throw new Error(`${breach.rule}: ${breach.text} (seed ${seed}, at ${Math.round(breach.atMs)} ms)`);
  }

  /** Runs the simulation until `call` settles, and returns its result. */
  async finish<T>(call: Promise<T>, withinMs = 10_000): Promise<T> {
    let isSettled = false;
    const settled = (): void => {
      isSettled = true;
    };
    call.then(settled, settled);
    if (await this.run(withinMs, () => isSettled)) return await call;
    throw new Error(`a call had no outcome within ${withinMs} ms`);
  }

  /**
   * Runs the simulation until all members have the same values and member lists, and returns the elapsed time. Fails
   * the run if that takes longer than `withinMs`.
   */
  async converge(withinMs = 60_000, members: readonly SimMember[] = this.members): Promise<number> {
    const startMs = this.world.nowMs;
    for (let found = disagreement(members); found !== null; found = disagreement(members)) {
      if (this.world.nowMs - startMs >= withinMs) this.world.fail('convergence', `after ${withinMs} ms ${found}`);
      await this.run(Math.max(100, members.length));
    }
    return this.world.nowMs - startMs;
  }
}

/**
 * Describes a difference between the members, or returns null if they have the same values, timestamps and member
 * lists.
 */
export function disagreement(members: readonly SimMember[]): string | null {
  const [first] = members;
  if (first === undefined) return null;
  const incarnations = new Set(members.map(({ incarnation }) => incarnation));
  for (const { name, gossip } of members) {
    if (!gossip.isSynced) return `${name} has had no exchange`;
    const living = gossip.members().filter(({ state }) => state === 'alive' || state === 'suspect');
    const ghost = living.find(({ incarnation }) => !incarnations.has(incarnation));
    if (ghost !== undefined) return `${name} considers ${ghost.name} (${ghost.incarnation}) ${ghost.state}`;
    if (living.length !== members.length) return `${name} knows ${living.length} of ${members.length} members`;
  }
  const expected = valuesOf(first);
  for (const member of members) {
    const values = valuesOf(member);
    const differing = [...values, ...expected].find((value) => values.has(value) !== expected.has(value));
    if (differing !== undefined) return `only one of ${first.name} and ${member.name} has ${differing}`;
  }
  return null;
}

function valuesOf({ gossip }: SimMember): Set<string> {
  const values = new Set<string>();
  for (const { key, value, origin, timeMs, counter } of gossip.values()) {
    values.add(`${key} by ${origin} at ${timeMs}.${counter} (hash ${value && hashBytes(value, 0, value.length)})`);
  }
  return values;
}
