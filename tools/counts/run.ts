/**
 * Counts the function calls, allocations, frames and socket writes of each get, put and lock, and exits with 1 if a count
 * is above its recorded value. `--record` records the counts instead. `--lines` lists the counts of each source line.
 *
 * This file must not import anything from src/ statically, because those modules would be loaded without counters.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { parseArgs } from 'node:util';
import { tableText } from '../figures.ts';
import { findRises, findUnmeasured, KINDS, zeroCounts } from './counts.ts';
import { instrument, type Site } from './instrument.ts';

const SOURCES = new URL('../../src/', import.meta.url).href;
const RECORDED = new URL('recorded.json', import.meta.url);
/** The simulator, its random numbers and its hash of a run are not counted. */
const SIMULATOR = /^(testing\/|base\/(prng|mix)\.ts)/;

interface Counter extends Site {
  readonly path: string;
  readonly source: string;
  hits: number;
}

const { values: options } = parseArgs({ options: { record: { type: 'boolean' }, lines: { type: 'boolean' } } });
const counters: Counter[] = [];
const tally = zeroCounts();

Object.assign(globalThis, {
  countSite(index: number): never[] {
    const counter = counters[index] as Counter;
    counter.hits += 1;
    tally[counter.kind] += 1;
    return [];
  },
});

registerHooks({
  load(url, context, nextLoad) {
    const loaded = nextLoad(url, context);
    const path = url.slice(SOURCES.length);
    if (!url.startsWith(SOURCES) || !path.endsWith('.ts') || SIMULATOR.test(path)) return loaded;
    const source = String(loaded.source);
    const counterOf = ({ kind, offset }: Site): string =>
      `countSite(${counters.push({ kind, offset, path, source, hits: 0 }) - 1})`;
    return { ...loaded, source: instrument(source, counterOf) };
  },
});

const { measure, REPEATS } = await import('./workload.ts');
const report = await measure(tally, options.lines ? printLines : () => undefined);
const rows = Object.entries(report).map(([name, counts]) => [name, ...KINDS.map((kind) => counts[kind].toFixed(3))]);
process.stdout.write(`${tableText(['for each operation', ...KINDS], rows)}\n`);
if (options.record) writeFileSync(RECORDED, `${JSON.stringify(report, null, 2)}\n`);
const recorded = JSON.parse(readFileSync(RECORDED, 'utf8'));
const problems = [...findRises(report, recorded), ...findUnmeasured(report, recorded)];
if (problems.length > 0) {
  const advice = "To find the cause, run 'npx node tools/counts/run.ts --lines'. To accept the change, use --record.";
  process.stderr.write(`${problems.join('\n')}\n${advice}\n`);
  process.exitCode = 1;
}

/** Prints the name of a workload when it starts, and the counts of its source lines when it ends. */
function printLines(name: string | null): void {
  if (name !== null) {
    for (const counter of counters) counter.hits = 0;
    process.stdout.write(`== ${name}\n`);
    return;
  }
  const used = counters.filter(({ hits }) => hits > 0).sort((one, other) => one.path.localeCompare(other.path));
  for (const { kind, offset, path, source, hits } of used) {
    const line = source.slice(source.lastIndexOf('\n', offset) + 1, source.indexOf('\n', offset)).trim();
    process.stdout.write(`${(hits / REPEATS).toFixed(3).padStart(8)} ${kind} ${path}: ${line}\n`);
  }
}
