/** The interface of the workload for one recipe, and helpers that several of them use. */
import { chance, spread } from '../../../src/testing/cluster/swarm.ts';
import type { SideClient } from '../combined/side-client.ts';

/** The prefix of the recipes' keys. The coordination workload does not watch it. */
export const PREFIX = 're/';

export interface Recipe {
  readonly name: string;
  /** The number of loops that each client runs. */
  readonly loops: number;
  /** Describes what is left unfinished although all steps have returned, or is null. */
  readonly remainder: string | null;
  /** Uses the recipe once. It may wait without a limit, but must return in a healthy cluster after the workload stops. */
  step(side: SideClient): Promise<void>;
  /** Uses the recipe after the faults. Returns the result, or the error if it must be repeated. */
  probe(sides: readonly SideClient[]): Promise<unknown>;
}

/** Returns options that end a wait after a random time of up to `mostMs`, either with `waitMs` or with a signal. */
export function limitedWait(side: SideClient, mostMs: number): { waitMs: number } | { signal: AbortSignal } {
  const waitMs = Math.round(spread(side.random, 1, mostMs));
  return chance(side.random, 0.5) ? { waitMs } : { signal: abortAfter(side, waitMs) };
}

export function abortAfter(side: SideClient, ms: number): AbortSignal {
  const aborter = new AbortController();
  void side.sleep(ms).then(() => aborter.abort());
  return aborter.signal;
}
