/**
 * Distributes simulation seeds over child processes. Each process takes the next seed when it has finished the previous
 * one.
 */
import { Counters, type CountersData } from '../../src/testing/world/counters.ts';
import { Child } from '../child.ts';
import type { RunOptions } from './scenario/scenario.ts';

export interface SeedQuestion {
  readonly run: RunOptions;
  readonly twice: boolean;
}

export interface SeedAnswer {
  /** That was broken; null: none. */
  readonly rule: string | null;
  readonly cpuSeconds: number;
  readonly counters: CountersData;
  readonly figures: readonly string[];
}

export interface Campaign {
  readonly counters: Counters;
  /** Seeds that failed, the smallest first. */
  readonly failed: readonly number[];
  readonly cpuSeconds: number;
}

/** @param questions a seed each */
export async function runShared(
  questions: readonly SeedQuestion[],
  { jobs, keepGoing }: { readonly jobs: number; readonly keepGoing: boolean },
): Promise<Campaign> {
  const counters = new Counters();
  const failed: number[] = [];
  let cpuSeconds = 0;
  const rest = questions.values(); // shared: each is taken once
  const work = async (): Promise<void> => {
    await using child = new Child(new URL('./seed.ts', import.meta.url));
    for (const question of rest) {
      if (failed.length > 0 && !keepGoing) return;
      const answer = await child.ask<SeedAnswer>(question);
      counters.add(answer.counters);
      cpuSeconds += answer.cpuSeconds;
      for (const line of answer.figures) process.stdout.write(`seed ${question.run.seed}: ${line}\n`);
      if (answer.rule === null) continue;
      failed.push(question.run.seed);
      process.stdout.write(`seed ${question.run.seed}: ${answer.rule}\n`);
    }
  };
  await Promise.all(Array.from({ length: Math.min(jobs, questions.length) }, work));
  return { counters, failed: failed.sort((a, b) => a - b), cpuSeconds };
}
