/**
 * The child process that measures one case of the growth benchmark against a fresh node, at a typical and a large input
 * size.
 *
 * Memory is measured first, because a node retains capacity once it has allocated it. After a warm-up at a small size,
 * the baseline is taken once, and the peaks of both sizes are compared with it. CPU time is measured last, when the JIT
 * has compiled the code.
 *
 * A CPU sample does the same total work at both sizes. The cases `members` and `gossip` run in the simulator, and
 * include its cost.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { answerQuestions } from '../../child.ts';
import { startBuiltCluster } from '../../cluster/cluster.ts';
import { medianOf } from '../../figures.ts';
import { agentArg, memoryUsage, settledUsage, settlingArgs, type Usage } from '../gc-watch.ts';
import { type Costs, FACTOR } from './ratios.ts';
import { type Job, type Row, rows } from './rows.ts';

export interface Question {
  readonly name: string;
  readonly port: number;
  readonly rounds: number;
}

export interface Result {
  readonly client: Costs | null;
  readonly node: Costs;
}

const WARM_UP_RUNS = 20;
const IDLE_MS = 400;
const BASELINE_SAMPLES = 3;
/**
 * The work is repeated until one measurement covers at least this much CPU time. The result of a shorter measurement
 * would depend on whether a garbage collection happened to fall into it.
 */
const SAMPLE_MS = 250;

/** Reads the CPU time and the memory usage of one process. */
interface Meter {
  cpuUsage(): Promise<NodeJS.CpuUsage>;
  memory(): Promise<Usage>;
}

const ownMeter: Meter = {
  cpuUsage: async () => process.cpuUsage(),
  // Reads this process's memory usage without yielding to the event loop, so that requests that were just sent cannot
  // complete and free their memory first.
  memory: async () => {
    globalThis.gc?.();
    globalThis.gc?.();
    return memoryUsage();
  },
};

const noPeak = async (): Promise<void> => undefined;

class Measurement {
  readonly #row: Row;
  readonly #endpoint: string;
  readonly #meters: readonly Meter[];

  constructor(row: Row, endpoint: string, meters: readonly Meter[]) {
    this.#row = row;
    this.#endpoint = endpoint;
    this.#meters = meters;
  }

  /** Returns the CPU time and the memory that each measured process needs for the small and the large input. */
  async take(rounds: number): Promise<Costs[]> {
    const { size, inProcess } = this.#row;
    await this.#warmUp(inProcess === 'member' ? size : Math.ceil(size / FACTOR));
    const baseline = await this.#baseline();
    const usualPeak = await this.#peak(size);
    await settledUsage();
    const largePeak = await this.#peak(FACTOR * size);
    const usual = await this.#row.prepare(size, this.#endpoint);
    const large = await this.#row.prepare(FACTOR * size, this.#endpoint);
    await usual.run(noPeak);
    const { cpuMs } = await this.#timed(() => large.run(noPeak));
    const idle = await this.#idleRates();
    const runs = Math.ceil(SAMPLE_MS / cpuMs.reduce((sum, ms) => sum + ms));
    const samples: { usual: number[]; large: number[] }[] = [];
    for (let round = 0; round < rounds; round += 1)
      samples.push({
        usual: await this.#cpuMs(usual, FACTOR * runs, idle),
        large: await this.#cpuMs(large, runs, idle),
      });
    await Promise.all([usual.close?.(), large.close?.()]);
    const [usualShare, largeShare] = inProcess === 'member' ? [size, FACTOR * size] : [1, 1];
    return this.#meters.map((_, at) => {
      const median = (of: 'usual' | 'large'): number => medianOf(samples.map((one) => one[of][at] as number));
      const added = (peak: number[]): number => (peak[at] as number) - (baseline[at] as number);
      return {
        cpuMs: [median('usual') / usualShare, median('large') / largeShare],
        kibibytes: [added(usualPeak) / usualShare, added(largePeak) / largeShare],
      };
    });
  }

  async #warmUp(size: number): Promise<void> {
    const job = await this.#row.prepare(size, this.#endpoint);
    for (let run = 0; run < WARM_UP_RUNS; run += 1) await job.run(noPeak);
    await job.close?.();
  }

  /**
   * Returns the idle memory of each process, which is subtracted from later measurements. It is the median of several
   * samples, because a single sample could include temporary allocations.
   */
  async #baseline(): Promise<number[]> {
    const samples: number[][] = [];
    while (samples.length < BASELINE_SAMPLES) {
      await settledUsage();
      samples.push(await this.#kibibytes());
      await sleep(IDLE_MS);
    }
    return this.#meters.map((_, at) => medianOf(samples.map((sample) => sample[at] as number)));
  }

  async #peak(size: number): Promise<number[]> {
    const job = await this.#row.prepare(size, this.#endpoint);
    let peak: number[] = [];
    await job.run(async () => {
      peak = await this.#kibibytes();
    });
    await job.close?.();
    return peak;
  }

  async #kibibytes(): Promise<number[]> {
    const usages = await Promise.all(this.#meters.map((meter) => meter.memory()));
    return usages.map(({ heapBytes, arrayBufferBytes }) => (heapBytes + arrayBufferBytes) / 1024);
  }

  /** Returns the fraction of a core that each process uses while idle, as the lowest of three measurements. */
  async #idleRates(): Promise<number[]> {
    const periods: number[][] = [];
    while (periods.length < 3) {
      const { cpuMs, wallMs } = await this.#timed(() => sleep(IDLE_MS / 3));
      periods.push(cpuMs.map((ms) => ms / wallMs));
    }
    return this.#meters.map((_, at) => Math.min(...periods.map((rates) => rates[at] as number)));
  }

  /**
   * Runs `job` `runs` times, and returns each process's CPU time per run. The CPU time that the process would have used
   * anyway while idle is subtracted.
   */
  async #cpuMs(job: Job, runs: number, idleRates: readonly number[]): Promise<number[]> {
    const { cpuMs, wallMs } = await this.#timed(async () => {
      for (let run = 0; run < runs; run += 1) await job.run(noPeak);
    });
    return cpuMs.map((ms, at) => (ms - wallMs * (idleRates[at] as number)) / runs);
  }

  async #timed(work: () => Promise<void>): Promise<{ cpuMs: number[]; wallMs: number }> {
    const read = async (): Promise<number[]> =>
      (await Promise.all(this.#meters.map((meter) => meter.cpuUsage()))).map(
        ({ user, system }) => (user + system) / 1000,
      );
    const before = await read();
    const startMs = performance.now();
    await work();
    const wallMs = performance.now() - startMs;
    return { cpuMs: (await read()).map((ms, at) => ms - (before[at] as number)), wallMs };
  }
}

answerQuestions(async ({ name, port, rounds }: Question): Promise<Result> => {
  const row = rows[name] as Row;
  if (row.inProcess !== undefined) {
    const [node] = await new Measurement(row, '', [ownMeter]).take(rounds);
    return { client: null, node: node as Costs };
  }
  await using cluster = await startBuiltCluster({ port, nodes: 1, execArgv: [...settlingArgs, agentArg] });
  const nodeProcess = cluster.node(0);
  const nodeMeter: Meter = { cpuUsage: () => nodeProcess.ask('cpu'), memory: () => nodeProcess.ask('memory') };
  const measurement = new Measurement(row, nodeProcess.address, [ownMeter, nodeMeter]);
  const [client, node] = await cluster.whileServing(measurement.take(rounds));
  return { client: client as Costs, node: node as Costs };
});
