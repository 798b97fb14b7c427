/** The results of a campaign, which are saved after every seed so that a later command can continue it. */
import { createHash } from 'node:crypto';
import { existsSync, globSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Happening } from '../../../src/testing/world/counters.ts';
import { usage } from '../../options.ts';
import type { SeedReply } from '../jobs.ts';
import { type ByFile, ROOT, statementLines } from './coverage.ts';

const FORMAT = 'keyval campaign 1';

export interface Tally {
  readonly format: typeof FORMAT;
  /** A hash of the code that produced the results. */
  readonly source: string;
  nextSeed: number;
  /** The seeds below `nextSeed` that have no result yet. They run first when the campaign continues. */
  pending: number[];
  seeds: number;
  cpuSeconds: number;
  /** The violated rule and its description for each seed that failed. */
  readonly failures: Record<number, string>;
  /** The number of seeds for each value of each dimension. */
  readonly dimensions: Record<string, Record<string, number>>;
  /** For each event, how often it occurred, and in how many seeds. */
  events?: Partial<Record<Happening, { readonly times: number; readonly seeds: number }>>;
  /** The indexes of the statements that no seed has executed. */
  readonly unreached: ByFile;
}

export function sourceHash(): string {
  const hash = createHash('sha256');
  for (const path of globSync('{src,tools/simulate}/**/*.ts', { cwd: fileURLToPath(ROOT) }).sort())
    hash.update(path).update(readFileSync(new URL(path, ROOT)));
  return hash.digest('hex');
}

export function newTally(source: string, nextSeed: number, pending: number[] = []): Tally {
  const all = Object.entries(statementLines()).map(([path, lines]) => [path, [...lines.keys()]]);
  const results = { seeds: 0, cpuSeconds: 0, failures: {}, dimensions: {}, unreached: Object.fromEntries(all) };
  return { format: FORMAT, source, nextSeed, pending, ...results };
}

/** Returns the saved tally, or null if the file does not exist. @throws KeyvalError KV_USAGE for any other file */
export function readTally(path: string): Tally | null {
  if (!existsSync(path)) return null;
  try {
    const tally = JSON.parse(readFileSync(path, 'utf8')) as Tally;
    if (tally.format === FORMAT) return tally;
  } catch {
    // The error below also covers a file that is not JSON.
  }
  throw usage(`${path} does not contain the results of a campaign; remove it, or name another file with --file`);
}

export function saveTally(path: string, tally: Tally): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(`${path}.new`, JSON.stringify(tally));
  renameSync(`${path}.new`, path);
}

export function addResult(tally: Tally, seed: number, reply: SeedReply): void {
  const { failure, cpuSeconds, counters, drawn, reached } = reply;
  tally.pending = tally.pending.filter((other) => other !== seed);
  tally.seeds += 1;
  tally.cpuSeconds += cpuSeconds;
  if (failure !== null) tally.failures[seed] = failure;
  for (const [dimension, value] of Object.entries(drawn)) {
    const counts = tally.dimensions[dimension];
    tally.dimensions[dimension] = { ...counts, [value]: (counts?.[value] ?? 0) + 1 };
  }
  tally.events ??= {};
  for (const [name, count] of Object.entries(counters.happened) as [Happening, number][]) {
    const { times = 0, seeds = 0 } = tally.events[name] ?? {};
    if (count > 0) tally.events[name] = { times: times + count, seeds: seeds + 1 };
  }
  for (const [path, indexes] of Object.entries(reached))
    tally.unreached[path] = tally.unreached[path]?.filter((index) => !indexes.includes(index)) ?? [];
}
