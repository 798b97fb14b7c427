/** Starts and stops one instance ("copy") of examples/service/, and records how each of its processes ends. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../../cluster/checkout.ts';
import { NodeProcess } from '../../cluster/node-process.ts';
import { poll } from '../../until.ts';
import type { Exit, JobRun } from './observations.ts';

const START_MS_MAX = 60_000;
/** A service instance that ignores SIGTERM for this long is killed, which fails the run. */
const KILL_AFTER_MS = 60_000;
const POLL_MS = 50;

export interface CopyOptions {
  readonly name: string;
  /** The prefix of the instance's keys. Instances run in pairs, and both members of a pair use the same prefix. */
  readonly shop: string;
  /** The address on which the service instance listens and from which it connects. */
  readonly host: string;
  readonly port: number;
  readonly endpoints: string;
  readonly eventsOrigin: string;
  /** The folder for the service instance's logs. */
  readonly folder: string;
  /** The built checkout whose example and client run. The default is the current one. */
  readonly checkout?: string;
  /** Further Node.js options. */
  readonly execArgv?: readonly string[];
}

export class Copy implements AsyncDisposable {
  readonly options: CopyOptions;
  readonly url: string;
  readonly exits: Exit[] = [];
  /** True while a load balancer would send requests to this service instance. */
  isListening = false;
  listeningMs = 0;
  /** The semaphore limit that the service instance uses at its next start. */
  concurrentReports = 2;
  /** If true, the next start has an invalid setting, with which every run of the billing job throws. */
  isBroken = false;
  #process: NodeProcess | null = null;
  #signalledMs: number | null = null;
  #logFile = '';
  readonly #logFiles: string[] = [];

  constructor(options: CopyOptions) {
    this.options = options;
    this.url = `http://${options.host}:${options.port}`;
  }

  /** Starts a process unless one is running. Resolves when it serves, has crashed or has taken too long. */
  async start(): Promise<void> {
    if (this.#process !== null) return;
    const { name, shop, host, port, endpoints, eventsOrigin, folder, checkout = root } = this.options;
    const environment = {
      HOST: host,
      PORT: `${port}`,
      SHOP: shop,
      CONCURRENT_REPORTS: `${this.concurrentReports}`,
      CURRENCY: this.isBroken ? 'EURO' : 'EUR',
      SESSION_SECRET: 'chaos',
      KEYVAL_ENDPOINTS: endpoints,
      EVENTS_ORIGIN: eventsOrigin,
    };
    this.#signalledMs = null;
    this.#logFile = join(folder, `${name}-${this.exits.length + 1}.log`);
    this.#logFiles.push(this.#logFile);
    this.#process = new NodeProcess({
      entry: join(checkout, 'examples', 'service', 'service.ts'),
      args: [],
      execArgv: [...(this.options.execArgv ?? []), '--import', new URL('preload.ts', import.meta.url).href],
      env: { CHAOS_SERVICE_ENVIRONMENT: JSON.stringify(environment) },
      logFile: this.#logFile,
    });
    void this.#process.ended.then(({ code, signal }) => {
      const status = code ?? (signal as string);
      this.exits.push({ copy: name, signalledMs: this.#signalledMs, endedMs: performance.now(), status });
      this.#process = null;
      this.isListening = false;
    });
    const isSettled = async (): Promise<boolean> => {
      this.isListening = (await isServed(`${this.url}/status`, START_MS_MAX)) && this.#process !== null;
      return this.isListening || this.#process === null;
    };
    await poll(isSettled, Boolean, { timeoutMs: START_MS_MAX, intervalMs: POLL_MS });
    this.listeningMs = performance.now();
  }

  /** Returns the runs of the leader's job that the latest process has logged. */
  readRuns(): JobRun[] {
    const { name: copy, shop: election } = this.options;
    const runs = new Map<string, JobRun>();
    for (const [, id = '', end] of readFileSync(this.#logFile, 'utf8').matchAll(
      /sweep (\S+) (?:started|ended at (\S+Z))/g,
    )) {
      const endedAt = end === undefined ? null : Date.parse(end);
      runs.set(id, { copy, election, key: `{${election}}/sweeper/runs/${id}`, startedAt: Date.parse(id), endedAt });
    }
    return [...runs.values()];
  }

  /** Returns the shop and the time of the scheduled runs that the latest process has logged, from a Unix time on. */
  readOccurrences(since: number): string[] {
    const times = readFileSync(this.#logFile, 'utf8').match(/(?<=updated the rates for )\S+Z/g) ?? [];
    return times.filter((time) => Date.parse(time) >= since).map((time) => `${this.options.shop} ${time}`);
  }

  /** Returns the occurrence of each billing run with this result that the latest three processes have logged. */
  readBilling(result: 'succeeded' | 'failed'): number[] {
    const pattern = result === 'succeeded' ? /billed for (\S+Z)/g : /failed in attempt \d+ for (\S+Z).*EURO/g;
    const logs = this.#logFiles.slice(-3).map((file) => readFileSync(file, 'utf8'));
    return Array.from(logs.join('').matchAll(pattern), ([, time = '']) => Date.parse(time));
  }

  /** Sends SIGTERM, and resolves when the process has ended. */
  async stop(): Promise<void> {
    this.isListening = false;
    this.#signalledMs = performance.now();
    await this.#process?.stop(KILL_AFTER_MS);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#process?.stop(0);
  }
}

/** Sends an HTTP request, and returns whether a complete and successful response arrived in time. */
export async function isServed(url: string, timeoutMs: number, request: RequestInit = {}): Promise<boolean> {
  try {
    const response = await fetch(url, { ...request, signal: AbortSignal.timeout(timeoutMs) });
    await response.text();
    return response.ok;
  } catch {
    return false;
  }
}
