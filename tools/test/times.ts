/**
 * Reads, prints and saves the times of the test files. A run is planned from times.json, which is checked in so that
 * every run of a commit has the same groups and order. Runs write its replacement to .cache/test-times.json.
 */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { root } from '../cluster/checkout.ts';

export type Times = Readonly<Record<string, readonly [wallSeconds: number, cpuSeconds: number]>>;

const RECORDED = join(import.meta.dirname, 'times.json');
const LATEST = join(root, '.cache', 'test-times.json');
/** The shortest time of a fast file that is saved. The order of shorter files does not matter. */
const SAVED_SECONDS_MIN = 3;
const SLOWEST = 20;

export function recordedTimes(): Times {
  return JSON.parse(readFileSync(RECORDED, 'utf8'));
}

/** Returns the times that stopwatch.ts has logged in the folder of a run. */
export function measuredTimes(folder: string): Times {
  const log = join(folder, 'times.ndjson');
  const lines = existsSync(log) ? readFileSync(log, 'utf8').split('\n').slice(0, -1) : [];
  return Object.fromEntries(lines.map((line) => JSON.parse(line)));
}

/** Merges `measured` into the times of earlier runs, and drops the files that no longer exist. */
export function saveTimes(measured: Times): void {
  const earlier: Times = JSON.parse(readFileSync(existsSync(LATEST) ? LATEST : RECORDED, 'utf8'));
  const lines = Object.entries({ ...earlier, ...measured })
    .filter(([file, [wall]]) => wall >= SAVED_SECONDS_MIN || file.endsWith('.slow.test.ts'))
    .filter(([file]) => existsSync(join(root, file)))
    .map(([file, seconds]) => `  "${file}": [${seconds.join(', ')}]`);
  mkdirSync(dirname(LATEST), { recursive: true });
  writeFileSync(LATEST, `{\n${lines.sort().join(',\n')}\n}\n`);
}

/** Returns a table of the files with the longest wall times. */
export function describeSlowest(times: Times): string {
  const rows = Object.entries(times)
    .sort(([, [one]], [, [other]]) => other - one)
    .slice(0, SLOWEST)
    .map(([file, seconds]) => `${seconds.map((value) => value.toFixed(1).padStart(8)).join('')}  ${file}`);
  return ['  Wall s   CPU s  Slowest files', ...rows].join('\n');
}
