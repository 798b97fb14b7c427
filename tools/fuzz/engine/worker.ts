/**
 * The fuzzing worker thread. It cycles through the targets until the time limit, and sends findings and statistics to
 * the supervisor.
 */
import { join } from 'node:path';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { parentPort, workerData } from 'node:worker_threads';
import { Prng } from '../../../src/base/prng.ts';
import { Campaign } from './campaign.ts';
import { readCorpus, readHexLines, saveInput, writeHexLines } from './corpus.ts';
import { Coverage, type FileCoverage } from './coverage.ts';
import type { Finding } from './finding.ts';
import { catchUnhandledRejections } from './runner.ts';
import { SharedMemory } from './shared-memory.ts';
import { Tracer } from './tracer.ts';

export interface WorkerTask {
  readonly seconds: number;
  readonly targets: readonly string[];
  readonly seed: number;
  readonly corpus: string;
  readonly distil: string | null;
  readonly memory: SharedArrayBuffer;
}

export interface TargetFigures {
  readonly target: string;
  readonly tried: number;
  readonly ranMs: number;
  readonly corpus: number;
  readonly covered: number;
  readonly blocks: number;
}

export type WorkerMessage =
  | { readonly kind: 'figures'; readonly targets: readonly TargetFigures[] }
  | { readonly kind: 'finding'; readonly finding: Finding }
  | { readonly kind: 'done'; readonly targets: readonly TargetFigures[]; readonly files: readonly FileCoverage[] };

const ROOT = new URL('../../../', import.meta.url);
/** The corpus in git, which has one file per target and one input per line. */
const COMMITTED = new URL('test/tools/fuzz/corpus/', ROOT);
/** The time for which one target is fuzzed before the worker switches to the next target. */
const TURN_MS = 2000;
/**
 * The fuzzer reports a memory leak if memory use grows by more than this. Growth is measured from the end of the first
 * period in which a target was fuzzed.
 */
const GROWTH_BYTES_MAX: number = 256 * 1024 * 1024;

function send(message: WorkerMessage): void {
  parentPort?.postMessage(message);
}

const task = workerData as WorkerTask;
const memory = new SharedMemory(task.memory);
const campaigns: Campaign[] = [];
const baselineBytes: Map<Campaign, number> = new Map();
setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

async function run(): Promise<void> {
  const { seconds, seed, corpus, targets: names } = task;
  const until = performance.now() + seconds * 1000;
  const tracer = new Tracer(ROOT.href);
  tracer.start();
  // Import the fuzz targets only after coverage collection has started, so that V8 reports their modules.
  const { targets } = await import('../targets/index.ts');
  const loaded = tracer.take(['src/']);
  for (const [index, target] of targets(names).entries()) {
    memory.target(index);
    const folder = join(corpus, target.name);
    const campaign = new Campaign({
      target,
      tracer,
      prng: new Prng(seed).fork(target.name),
      seed,
      watch: memory,
      kept: (input) => saveInput(folder, input),
      found: (finding) => send({ kind: 'finding', finding }),
    });
    const committed = readHexLines(new URL(`${target.name}.hex`, COMMITTED).pathname);
    await campaign.begin([...target.seeds, ...committed, ...readCorpus(folder)], loaded);
    campaigns.push(campaign);
  }
  if (task.distil !== null) await distil(task.distil);
  else while (performance.now() < until) for (const index of names.keys()) await fuzzOneTurn(index, until);
  const all = new Coverage();
  for (const { coverage } of campaigns) all.join(coverage);
  send({ kind: 'done', targets: figures(), files: all.byFile() });
}

async function fuzzOneTurn(index: number, until: number): Promise<void> {
  const campaign = campaigns[index] as Campaign;
  memory.target(index);
  campaign.enter();
  // In a short run, the remaining targets of this round share the remaining time.
  const end = performance.now() + Math.min(TURN_MS, (until - performance.now()) / (campaigns.length - index));
  while (performance.now() < end) await campaign.step();
  checkMemory(campaign);
  send({ kind: 'figures', targets: figures() });
}

function checkMemory(campaign: Campaign): void {
  campaign.target.reset();
  collectGarbage();
  const { heapUsed, external } = process.memoryUsage();
  const held = heapUsed + external;
  const before = baselineBytes.get(campaign);
  if (before === undefined) baselineBytes.set(campaign, held);
  else if (held > before + GROWTH_BYTES_MAX) {
    const message = `memory has grown by ${Math.round((held - before) / 2 ** 20)} MiB`;
    const { name } = campaign.target;
    send({
      kind: 'finding',
      finding: { target: name, kind: 'memory', message, stack: '', seed: task.seed, inputs: [] },
    });
    baselineBytes.set(campaign, held);
  }
}

async function distil(folder: string): Promise<void> {
  for (const campaign of campaigns) {
    campaign.enter();
    writeHexLines(join(folder, `${campaign.target.name}.hex`), await campaign.distil());
  }
}

function figures(): TargetFigures[] {
  return campaigns.map(({ target, tried, ranMs, corpus, coverage }) => {
    return { target: target.name, tried, ranMs, corpus: corpus.length, ...coverage.total() };
  });
}

catchUnhandledRejections();
await run();
