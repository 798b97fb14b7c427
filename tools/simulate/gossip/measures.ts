/**
 * Measurements on a simulated gossip cluster: the propagation time of a change, network traffic, false failure
 * detections, and the recovery time after a network partition.
 */
import { largestOf } from '../../../src/base/arrays.ts';
import type { SimGossip } from './sim-gossip.ts';
import type { SimMember, Watcher } from './sim-member.ts';

const WITHIN_MS = 300_000;
/** The longest time that a member stays suspected before it is declared dead, which applies at 5,000 members (V7). */
const SUSPICION_MS_MAX = 90_000;

/**
 * Writes a key and measures the time until all members have it. `hops` is the longest forwarding chain to any member.
 */
export async function spread(
  sim: SimGossip,
  writer: SimMember,
  key: string,
  value: string,
): Promise<{ ms: number; hops: number }> {
  const { world, members } = sim;
  const startMs = world.nowMs;
  const hops = new Map<string, number>();
  const watcher: Watcher = {
    changed: (at, change) => {
      if (change.key === key) hops.set(at.host, at === writer ? 0 : (hops.get(at.lastHeardHost) as number) + 1);
    },
  };
  sim.watchers.add(watcher);
  writer.set(key, value);
  const isEverywhere = await sim.run(WITHIN_MS, () => hops.size === members.length);
  if (!isEverywhere) throw new Error(`${key} reached ${hops.size} of ${members.length} members`);
  sim.watchers.delete(watcher);
  return { ms: world.nowMs - startMs, hops: largestOf(hops.values()) };
}

/** Runs `work`, and returns the average UDP and TCP payload in bytes per member per second during that time. */
export async function bytesPerSecond(sim: SimGossip, work: () => Promise<unknown>): Promise<number> {
  const { world, members } = sim;
  const total = (): number =>
    members.reduce((sum, { traffic }) => sum + traffic.datagramBytesSent + traffic.streamBytesReceived, 0);
  const [before, startMs] = [total(), world.nowMs];
  await work();
  return ((total() - before) * 1000) / (world.nowMs - startMs) / members.length;
}

export interface Alarms {
  /** The number of times that a member was suspected of having failed because it did not reply to a probe. */
  suspicions: number;
  /** The number of times that a member was declared dead. Concurrent declarations by several members count once. */
  deaths: number;
}

/**
 * Counts how often slow and healthy members are suspected or declared dead during `forMs`. All members are alive, so
 * each of these is a false alarm.
 */
export async function falseAlarms(
  sim: SimGossip,
  slow: readonly SimMember[],
  forMs: number,
): Promise<Record<'slow' | 'healthy', Alarms>> {
  const alarms = { slow: { suspicions: 0, deaths: 0 }, healthy: { suspicions: 0, deaths: 0 } };
  const about = (name: string): Alarms => (slow.some((member) => member.name === name) ? alarms.slow : alarms.healthy);
  const deadFor = new Map(sim.members.map(({ name }) => [name, new Set<SimMember>()]));
  const watcher: Watcher = {
    suspected: (_, { name }) => {
      about(name).suspicions += 1;
    },
    memberChanged: (at, { name, state }) => {
      const believers = deadFor.get(name);
      if (state !== 'dead') believers?.delete(at);
      else if (believers?.add(at).size === 1) about(name).deaths += 1;
    },
  };
  sim.watchers.add(watcher);
  await sim.run(forMs);
  sim.watchers.delete(watcher);
  return alarms;
}

/**
 * Cuts the newest `count` members off from the rest while both sides write and delete. Returns the time from
 * reconnection until all members agree, and how many members were declared dead by their own side.
 */
export async function healing(sim: SimGossip, count: number, cutMs: number): Promise<{ ms: number; deaths: number }> {
  const { members } = sim;
  const [here, there] = [members[0], members.at(-1)] as [SimMember, SimMember];
  const keys = ['here', 'there', 'both', 'deleted'];
  for (const key of keys) await spread(sim, here, key, 'before');
  const side = new Set(members.slice(-count).map(({ name }) => name));
  const dead = new Set<string>();
  const watcher: Watcher = {
    memberChanged: (at, { name, state }) => {
      if (state === 'dead' && side.has(at.name) === side.has(name)) dead.add(name);
    },
  };
  sim.watchers.add(watcher);
  const heal = sim.cut(members.slice(-count));
  for (const key of ['here', 'both']) here.set(key, 'here');
  await sim.run(cutMs / 2);
  for (const key of ['there', 'both']) there.set(key, 'there');
  there.set('deleted', null);
  await sim.run(cutMs / 2);
  heal();
  const ms = await sim.converge(WITHIN_MS);
  const values = keys.map((key) => here.get(key)).join();
  if (values !== 'here,there,there,') throw new Error(`after the cut ${keys.join()} are ${values}`);
  await sim.run(SUSPICION_MS_MAX);
  sim.watchers.delete(watcher);
  return { ms, deaths: dead.size };
}
