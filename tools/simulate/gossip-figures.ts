/**
 * Benchmarks one simulated gossip cluster with encrypted traffic, and yields each measurement as a line of text as soon
 * as it is available.
 *
 * Computation takes no simulated time, so the figures do not depend on the machine. Bytes exclude retransmissions.
 */

import { digits, spreadOf, spreadText } from '../figures.ts';
import { bytesPerSecond, falseAlarms, healing, spread } from './gossip/measures.ts';
import { SimGossip } from './gossip/sim-gossip.ts';
import type { SimMember } from './gossip/sim-member.ts';

export const FIGURE_KINDS = ['rest', 'changes', 'alarms', 'cuts'] as const;
const FIGURES = { rest: restFigures, changes: changeFigures, alarms: alarmFigures, cuts: cutFigures };

interface Options {
  readonly figures: readonly (typeof FIGURE_KINDS)[number][];
  readonly seed: number;
  /**
   * The percentage of packets that are lost. The next field, `slow`, is the percentage of members that stall
   * repeatedly.
   */
  readonly loss: number;
  readonly slow: number;
  readonly minutes: number;
  readonly changes: number;
}

const MINUTE_MS = 60_000;
const VALUE = 'v'.repeat(100);
/** A slow member alternates between stalling and running, each for a random time up to these limits. */
const STALL_MS_MAX = 5000;
const RUN_MS_MAX = 1000;

export async function* gossipFigures(size: number, options: Options): AsyncGenerator<string> {
  const sim = new SimGossip({ seed: options.seed, loss: options.loss / 100, secret: 'a secret' });
  await sim.grow(size, 10 * MINUTE_MS);
  yield `members that start one after the other all know each other after ${digits(sim.world.nowMs / 1000)} s`;
  for (const kind of options.figures) yield* FIGURES[kind](sim, options);
  yield `${digits(sim.world.nowMs / MINUTE_MS)} minutes simulated in all`;
}

async function* restFigures(sim: SimGossip): AsyncGenerator<string> {
  await sim.run(MINUTE_MS);
  yield `bytes per member and second, idle: ${digits(await bytesPerSecond(sim, () => sim.run(MINUTE_MS)))}`;
}

async function* changeFigures(sim: SimGossip, { changes }: Options): AsyncGenerator<string> {
  const { members } = sim;
  const random = sim.world.random('writers');
  const [seconds, hops]: [number[], number[]] = [[], []];
  const bytes = await bytesPerSecond(sim, async () => {
    const startMs = sim.world.nowMs;
    for (let change = 1; change <= changes; change += 1) {
      const took = await spread(sim, members[random.below(members.length)] as SimMember, `key${change}`, VALUE);
      seconds.push(took.ms / 1000);
      hops.push(took.hops);
      await sim.run(Math.max(0, startMs + change * 1000 - sim.world.nowMs));
    }
  });
  yield `bytes per member and second, with one change of ${VALUE.length} bytes per second: ${digits(bytes)}`;
  yield `a change reaches all members after ${spreadText(spreadOf(seconds))} s and ${spreadText(spreadOf(hops), String)} hops`;
}

async function* alarmFigures(sim: SimGossip, options: Options): AsyncGenerator<string> {
  const { members } = sim;
  const slow = members.slice(members.length - Math.round((members.length * options.slow) / 100));
  const speedUps = slow.map((member) => member.slowDown(STALL_MS_MAX, RUN_MS_MAX));
  const alarms = await falseAlarms(sim, slow, options.minutes * MINUTE_MS);
  const hourly = (count: number): string => `${count} (${Math.round((count * 60) / options.minutes)} an hour)`;
  yield `with ${slow.length} slow members for ${options.minutes} minutes, in the whole cluster:`;
  for (const [who, { suspicions, deaths }] of Object.entries(alarms)) {
    yield `  ${who} members suspected: ${hourly(suspicions)}, declared dead: ${hourly(deaths)}`;
  }
  for (const speedUp of speedUps) speedUp();
  await sim.run(STALL_MS_MAX);
  await sim.converge(5 * MINUTE_MS);
}

async function* cutFigures(sim: SimGossip): AsyncGenerator<string> {
  const size = sim.members.length;
  for (const count of new Set([size >> 1, Math.ceil(size / 10)])) {
    const { ms, deaths } = await healing(sim, count, MINUTE_MS);
    yield `${count} cut off for a minute: maps and member lists are equal ${digits(ms / 1000)} s later, ${deaths} declared dead on their own side`;
  }
}
