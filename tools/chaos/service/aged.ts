/** Ages the processes of the service scenario (`--aged`), and checks that their counters have crossed their limits. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { origins } from '../../../src/base/origins.ts';
import { Prng } from '../../../src/base/prng.ts';
import { pick } from '../../../src/testing/cluster/swarm.ts';
import { COUNTERS, type Counter, DATES_MS, type Origins, originBelow, UPTIMES_MS } from '../../ageing.ts';

/** The counters and clocks that every run advances. The others are aged too, but a run may not use them. */
const CHECKED = [
  'logPosition',
  'usedOperations',
  'sequence',
  'messageId',
  'mapVersion',
  'raftIndex',
  'raftTerm',
  'uptime',
  'date',
] as const;
export type Checked = (typeof CHECKED)[number];

/**
 * How many steps below their limits the counters start, if not one. Those that requests advance start further away, so
 * that they cross their limits under load.
 */
const STEPS: Origins = { logPosition: 10, usedOperations: 10, sequence: 10, messageId: 10 };
const CLOCK_MARGIN_MS = 10_000;

/** The settings of aged-preload.ts. */
export interface AgedProcess {
  readonly origins: Origins;
  readonly limits: Readonly<Record<string, number>>;
  /** What is added to the monotonic clock of each thread, to that of the machine, and to the wall clock. */
  readonly shiftsMs: { readonly thread: number; readonly machine: number; readonly wall: number };
  /** The file to which a process appends the name of each counter that it has seen beyond its limit. */
  readonly file: string;
}

export class AgedRun implements Disposable {
  readonly #settings: AgedProcess;
  readonly #limitNames: Record<string, string> = { date: '2^31s' };
  readonly #previous = { ...origins };

  /** Chooses a limit for each counter. Until it is disposed of, the clients of this process are aged too. */
  constructor(seed: number, folder: string) {
    const random = new Prng(seed).fork('age');
    const dateMs = DATES_MS['2^31s'] as number;
    const limits: Record<string, number> = { date: dateMs };
    for (const [name, ageing] of Object.entries({ ...COUNTERS, uptime: { limits: UPTIMES_MS } }))
      [this.#limitNames[name], limits[name]] = pick(random, Object.entries(ageing.limits));
    const aged: Origins = {};
    for (const name of Object.keys(COUNTERS) as Counter[])
      aged[name] = originBelow(name, limits[name] as number, STEPS[name] ?? 1);
    const thread = (limits.uptime as number) - CLOCK_MARGIN_MS;
    const machine = thread - Number(process.hrtime.bigint() / 1_000_000n);
    // Epochs follow the clock only when a partition starts, so the date must have passed its limit by then.
    const shiftsMs = { thread, machine, wall: dateMs - Date.now() };
    this.#settings = { origins: aged, limits, shiftsMs, file: join(folder, 'crossed-limits.txt') };
    writeFileSync(this.#settings.file, '');
    Object.assign(origins, aged);
  }

  /**
   * Returns the Node.js options that age a process. A service has the true date, which the checks compare with theirs.
   */
  execArgv(kind: 'node' | 'service'): string[] {
    const shiftsMs = { ...this.#settings.shiftsMs, ...(kind === 'service' && { wall: 0 }) };
    const url = new URL('aged-preload.ts', import.meta.url);
    url.searchParams.set('settings', JSON.stringify({ ...this.#settings, shiftsMs }));
    return ['--import', url.href];
  }

  /** Lists the limits that were crossed, and returns a failure for each of the others. */
  judge(): { text: string; failures: string[] } {
    const seen = readFileSync(this.#settings.file, 'utf8').split('\n');
    const list = (isSeen: boolean): string[] =>
      CHECKED.filter((name) => seen.includes(name) === isSeen).map((name) => `${name} (${this.#limitNames[name]})`);
    return {
      text: `limits crossed: ${list(true).join(', ') || 'none'}`,
      failures: list(false).map((name) => `${name} did not cross its limit in any process`),
    };
  }

  [Symbol.dispose](): void {
    Object.assign(origins, this.#previous);
  }
}
