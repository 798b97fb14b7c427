/** What the tests of gossip's rules begin with. All their times are virtual. */
import type { Datagram } from '../../../../tools/simulate/gossip/lossy-network.ts';
import { SimGossip, type SimGossipOptions } from '../../../../tools/simulate/gossip/sim-gossip.ts';
import type { SimMember } from '../../../../tools/simulate/gossip/sim-member.ts';

export const MINUTE = 60_000;
export const HOUR: number = 60 * MINUTE;
export const DAY: number = 24 * HOUR;
export const YEAR: number = 365 * DAY;

type Five = [SimMember, SimMember, SimMember, SimMember, SimMember];

/** `a` to `e` are the first five, as far as there are so many; they are named m1 to m5, and all have joined `a`. */
interface Scene extends Record<'a' | 'b' | 'c' | 'd' | 'e', SimMember> {
  readonly sim: SimGossip;
  readonly all: SimMember[];
  /** What listeners have heard since: `m1: m2 dead`, `m1: m2 suspected`, `m1: key = value`. */
  told(pattern: RegExp): string[];
}

/** Members that know each other and have no news left. */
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

/** The datagrams that are sent from now on. */
export function tapped(sim: SimGossip): Datagram[] {
  const sent: Datagram[] = [];
  sim.network.tap = (datagram) => sent.push(datagram);
  return sent;
}

export function carrying(sent: readonly Datagram[], text: string): Datagram[] {
  return sent.filter(({ bytes }) => Buffer.from(bytes).includes(text));
}

/** All machines are suspended, which costs no events, and then run for a while. */
export async function sleep(sim: SimGossip, forMs: number): Promise<void> {
  for (const member of sim.members) member.pause(forMs);
  await sim.run(forMs + 15_000);
}

/** The different values that members have of a key. */
export function valuesOf(members: readonly SimMember[], key: string): (string | undefined)[] {
  return [...new Set(members.map((member) => member.get(key)))];
}

export function logOf(member: SimMember): string {
  return member.warnings.join('\n');
}
