/**
 * The age of a seed's world: each counter and clock may start so close to a limit that it crosses it during the run.
 */
import { setImmediate } from 'node:timers/promises';
import { origins } from '../../../src/base/origins.ts';
import type { WorldOptions } from '../../../src/testing/world/world.ts';
import { COUNTERS, type Counter, DATES_MS, type Limits, type Origins, originBelow, UPTIMES_MS } from '../../ageing.ts';
import type { Draws } from './draws.ts';

/** A clock starts this long before its limit for each step of the margin. */
const CLOCK_STEP_MS = 2000;

export interface Age {
  readonly origins: Origins;
  readonly clocks: Pick<WorldOptions, 'uptimeMs' | 'startUnixMs'>;
}

export function drawAge(draws: Draws): Age {
  const steps = draws.pick('age-margin', [1, 4, 16]);
  const drawLimit = (name: string, limits: Limits): number | undefined =>
    limits[draws.pick(`age-${name}`, ['young', ...Object.keys(limits)])];
  const drawClock = (name: string, limits: Limits): number | undefined => {
    const limitMs = drawLimit(name, limits);
    return limitMs === undefined ? undefined : limitMs - steps * CLOCK_STEP_MS;
  };
  const aged: Origins = {};
  for (const counter of Object.keys(COUNTERS) as Counter[]) {
    const limit = drawLimit(counter.replaceAll(/[A-Z]/g, '-$&').toLowerCase(), COUNTERS[counter].limits);
    if (limit !== undefined) aged[counter] = originBelow(counter, limit, steps);
  }
  return {
    origins: aged,
    clocks: { uptimeMs: drawClock('uptime', UPTIMES_MS), startUnixMs: drawClock('date', DATES_MS) },
  };
}

/**
 * Runs a simulation with aged counters. A simulation never yields to the event loop, so starting it in a callback of
 * its own hides the origins from all other work in this thread.
 */
export async function withOrigins<T>(aged: Origins, simulate: () => Promise<T>): Promise<T> {
  await setImmediate();
  const previous = { ...origins };
  Object.assign(origins, aged);
  try {
    return await simulate();
  } finally {
    Object.assign(origins, previous);
  }
}
