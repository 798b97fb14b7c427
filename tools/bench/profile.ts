/**
 * Records V8 CPU profiles, and summarizes them by the self time of each function. Profiling adds overhead, so timings
 * taken at the same time are not representative.
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import type { Runtime } from 'node:inspector';
import { Session } from 'node:inspector/promises';
import { join } from 'node:path';

const SAMPLING_INTERVAL_MICROS = 250;

/** Profiles the current process. */
export class Profiler {
  readonly #session: Session = new Session();

  async begin(): Promise<void> {
    this.#session.connect();
    await this.#session.post('Profiler.enable');
    await this.#session.post('Profiler.setSamplingInterval', { interval: SAMPLING_INTERVAL_MICROS });
    await this.#session.post('Profiler.start');
  }

  async end(file: string): Promise<void> {
    const { profile } = await this.#session.post('Profiler.stop');
    this.#session.disconnect();
    writeFileSync(file, JSON.stringify(profile));
  }
}

/** The number of functions that a summary lists. */
const TOP = 15;

/** A V8 CPU profile: a tree of call frames, and the frame that was running at each sample. */
export interface Profile {
  readonly nodes: readonly { readonly id: number; readonly callFrame: CallFrame }[];
  /** For each sample, the ID of the profile node that was running. */
  readonly samples: readonly number[];
  /** For each sample, the microseconds since the previous one. */
  readonly timeDeltas: readonly number[];
}

type CallFrame = Pick<Runtime.CallFrame, 'functionName' | 'url' | 'lineNumber'>;

interface SelfTime {
  readonly name: string;
  readonly micros: number;
}

/** V8 attributes the time in which no code ran to this function name. */
const IDLE = '(idle)';

/** Returns the self time of each function, summed over all profiles, in descending order. */
export function selfTimes(profiles: readonly Profile[]): SelfTime[] {
  const times = new Map<string, number>();
  for (const { nodes, samples, timeDeltas } of profiles) {
    const names = new Map(nodes.map(({ id, callFrame }) => [id, nameOf(callFrame)]));
    for (const [index, id] of samples.entries()) {
      const name = names.get(id) ?? '(unknown)';
      times.set(name, (times.get(name) ?? 0) + (timeDeltas[index + 1] ?? 0));
    }
  }
  return [...times].map(([name, micros]) => ({ name, micros })).sort((a, b) => b.micros - a.micros);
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

/** Formats the percentage of time that was not idle, and the `top` functions that used most of that time. */
export function summaryText(times: readonly SelfTime[], top: number): string {
  const sum = (some: readonly SelfTime[]): number => some.reduce((total, { micros }) => total + micros, 0);
  const busy = times.filter(({ name }) => name !== IDLE);
  const percent = (part: number, whole: number): string => `${((100 * part) / whole).toFixed(1)} %`;
  const lines = busy.slice(0, top).map(({ name, micros }) => `${percent(micros, sum(busy)).padStart(7)}  ${name}`);
  return [`busy ${percent(sum(busy), sum(times))} of ${Math.round(sum(times) / 1000)} ms`, ...lines].join('\n');
}

/** Summarizes all profiles in `folder` whose file names end with `ending`. */
export function summaryOf(folder: string, ending: string): string {
  const names = readdirSync(folder).filter((name) => name.endsWith(ending));
  const profiles = names.map((name) => JSON.parse(readFileSync(join(folder, name), 'utf8')) as Profile);
  return summaryText(selfTimes(profiles), TOP);
}
