/** The simulated groups from which the tests of the gossip rules start. All times are virtual. */
import type { Datagram } from '../../../../tools/simulate/gossip/lossy-network.ts';
import { SimGossip, type SimGossipOptions } from '../../../../tools/simulate/gossip/sim-gossip.ts';
import type { SimMember } from '../../../../tools/simulate/gossip/sim-member.ts';

export const MINUTE = 60_000;
export const HOUR: number = 60 * MINUTE;
export const DAY: number = 24 * HOUR;
export const YEAR: number = 365 * DAY;

type Five = [SimMember, SimMember, SimMember, SimMember, SimMember];

/** `a` to `e` are the first five members, if they exist. They are named m1 to m5, and all have joined through `a`. */
interface Scene extends Record<'a' | 'b' | 'c' | 'd' | 'e', SimMember> {
  readonly sim: SimGossip;
  readonly all: SimMember[];
  /** Returns the matching events since the setup, such as `m1: m2 dead`, `m1: m2 suspected` or `m1: key = value`. */
  told(pattern: RegExp): string[];
}

/** Starts `count` members, and runs until they know each other and have nothing left to broadcast. */
export async function scene(count: number, options: SimGossipOptions = {}): Promise<Scene> {
  const sim = new SimGossip(options);
  const all = await sim.grow(count);
  await sim.run(3000);
  const lines: string[] = [];
  sim.watchers.add({
    changed: (at, { key, value }) => lines.push(`${at.name}: ${key} = ${value && Buffer.from(value.subarray(0, 20))}`),
    memberChanged: (at, { name, state }) => lines.push(`${at.name}: ${name} ${state}`),
    suspected: (at, { name }) => lines.push(`${at.name}: ${name} suspected`),
    nameShared: (at, _, keepsName) => lines.push(`${at.host} ${keepsName ? 'keeps' : 'loses'} its name`),
  });
  const [a, b, c, d, e] = all as Five;
  return { sim, all, a, b, c, d, e, told: (pattern) => lines.filter((line) => pattern.test(line)) };
}

/** Returns a list that collects every datagram sent from now on. */
export function tapped(sim: SimGossip): Datagram[] {
  const sent: Datagram[] = [];
  sim.network.tap = (datagram) => sent.push(datagram);
  return sent;
}

export function carrying(sent: readonly Datagram[], text: string): Datagram[] {
  return sent.filter(({ bytes }) => Buffer.from(bytes).includes(text));
}

/** Pauses all members for `forMs`, which is cheap to simulate, and then runs them for 15 s. */
export async function sleep(sim: SimGossip, forMs: number): Promise<void> {
  for (const member of sim.members) member.pause(forMs);
  await sim.run(forMs + 15_000);
}

/** Returns the distinct values that the members have for a key. */
export function valuesOf(members: readonly SimMember[], key: string): (string | undefined)[] {
  return [...new Set(members.map((member) => member.get(key)))];
}

export function logOf(member: SimMember): string {
  return member.warnings.join('\n');
}
