/**
 * Summarizes V8 CPU profiles by the self time of each function. A profile contains a tree of call frames and, for each
 * sample, the top frame and the time since the previous sample. Each sample is charged with the time until the next
 * one.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** Functions in a summary. */
const TOP = 15;

export interface Profile {
  readonly nodes: readonly ProfileNode[];
  /** Ids of nodes. */
  readonly samples: readonly number[];
  /** Microseconds before each sample. */
  readonly timeDeltas: readonly number[];
}

interface ProfileNode {
  readonly id: number;
  readonly callFrame: CallFrame;
}

interface CallFrame {
  readonly functionName: string;
  readonly url: string;
  /** From 0. */
  readonly lineNumber: number;
}

export interface SelfTime {
  readonly name: string;
  readonly micros: number;
}

/** What V8 calls the time in which nothing ran. */
const IDLE = '(idle)';

/** Self time of each function over all profiles, largest first. */
export function selfTimes(profiles: readonly Profile[]): SelfTime[] {
  const times = new Map<string, number>();
  for (const profile of profiles) addProfile(times, profile);
  return [...times].map(([name, micros]) => ({ name, micros })).sort((a, b) => b.micros - a.micros);
}

function addProfile(times: Map<string, number>, { nodes, samples, timeDeltas }: Profile): void {
  const names = new Map(nodes.map(({ id, callFrame }) => [id, nameOf(callFrame)]));
  samples.forEach((id, index) => {
    const name = names.get(id) ?? '(unknown)';
    times.set(name, (times.get(name) ?? 0) + (timeDeltas[index + 1] ?? 0));
  });
}

function nameOf({ functionName, url, lineNumber }: CallFrame): string {
  const name = functionName === '' ? '(anonymous)' : functionName;
  return url === '' ? name : `${name} ${shortUrl(url)}:${lineNumber + 1}`;
}

/** Shortens a URL to the part that starts with the last `src/`, `.dist/` or `tools/`. */
function shortUrl(url: string): string {
  const at = Math.max(url.lastIndexOf('/src/'), url.lastIndexOf('/.dist/'), url.lastIndexOf('/tools/'));
  return at < 0 ? url : url.slice(at + 1);
}

/** The `top` functions with their part of the time in which anything ran, and how much of all time that was. */
export function summaryText(times: readonly SelfTime[], top: number): string {
  const sum = (some: readonly SelfTime[]): number => some.reduce((total, { micros }) => total + micros, 0);
  const busy = times.filter(({ name }) => name !== IDLE);
  const percent = (part: number, whole: number): string => `${((100 * part) / whole).toFixed(1)} %`;
  const lines = busy.slice(0, top).map(({ name, micros }) => `${percent(micros, sum(busy)).padStart(7)}  ${name}`);
  return [`busy ${percent(sum(busy), sum(times))} of ${Math.round(sum(times) / 1000)} ms`, ...lines].join('\n');
}

/** Of all profiles in a folder whose names end so. */
export function summaryOf(folder: string, ending: string): string {
  const names = readdirSync(folder).filter((name) => name.endsWith(ending));
  const profiles = names.map((name) => JSON.parse(readFileSync(join(folder, name), 'utf8')) as Profile);
  return summaryText(selfTimes(profiles), TOP);
}
