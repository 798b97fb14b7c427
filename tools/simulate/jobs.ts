/**
 * Distributes simulation seeds over child processes. Each process takes the next seed when it has finished the previous
 * one.
 */
import { Counters, type CountersData } from '../../src/testing/world/counters.ts';
import { Child } from '../child.ts';
import type { RunOptions } from './scenario/scenario.ts';

export interface SeedRequest {
  readonly run: RunOptions;
  readonly twice: boolean;
}

export interface SeedReply {
  /** The name of the invariant that the seed's run violated, or null if the run passed. */
  readonly rule: string | null;
  readonly cpuSeconds: number;
  readonly counters: CountersData;
  readonly figures: readonly string[];
}

export interface Campaign {
  readonly counters: Counters;
  /** The seeds that failed, in ascending order. */
  readonly failed: readonly number[];
  readonly cpuSeconds: number;
}

/** Runs one seed per request on `jobs` child processes, and adds up their results. */
export async function runShared(
  requests: readonly SeedRequest[],
  { jobs, keepGoing }: { readonly jobs: number; readonly keepGoing: boolean },
): Promise<Campaign> {
  const counters = new Counters();
  const failed: number[] = [];
  let cpuSeconds = 0;
  const rest = requests.values(); // The workers share this iterator, so each seed runs once.
  const work = async (): Promise<void> => {
    await using child = new Child(new URL('./seed.ts', import.meta.url));
    for (const request of rest) {
      if (failed.length > 0 && !keepGoing) return;
      const reply = await child.ask<SeedReply>(request);
      counters.add(reply.counters);
      cpuSeconds += reply.cpuSeconds;
      for (const line of reply.figures) process.stdout.write(`seed ${request.run.seed}: ${line}\n`);
      if (reply.rule === null) continue;
      failed.push(request.run.seed);
      process.stdout.write(`seed ${request.run.seed}: ${reply.rule}\n`);
    }
  };
  await Promise.all(Array.from({ length: Math.min(jobs, requests.length) }, work));
  return { counters, failed: failed.sort((a, b) => a - b), cpuSeconds };
}
