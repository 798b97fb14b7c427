/**
 * Preloaded into the nodes and services of an aged run (aged.ts). It shifts their clocks, sets the origins of the built
 * package's counters, and reports each counter that is used beyond its limit.
 */
import { appendFileSync } from 'node:fs';
import { registerHooks, syncBuiltinESMExports } from 'node:module';
import threads from 'node:worker_threads';
import type { AgedProcess, Checked } from './aged.ts';

const { origins, limits, shiftsMs, file }: AgedProcess = JSON.parse(
  new URL(import.meta.url).searchParams.get('settings') as string,
);

/** For each counter, a method of the package, and an expression for the counter's value after a call of that method. */
const PROBES: Readonly<Record<Checked, readonly [owner: string, method: string, value: string]>> = {
  logPosition: ['Primary', 'append', 'result'],
  usedOperations: ['PartitionPrimary', 'end', 'this.primary.needsNewEpoch ? Infinity : 0'],
  sequence: ['Attachment', 'takeSequence', 'result'],
  messageId: ['Pending', 'add', 'argument.messageId'],
  mapVersion: ['Partitions', 'clusterMapChanged', 'argument.version'],
  raftIndex: ['RaftLog', 'append', 'argument.index'],
  raftTerm: ['RaftLog', 'append', 'argument.term'],
  uptime: ['NodeContext', 'ticked', 'this.nowMs'],
  date: ['Primary', 'append', 'this.epoch * 1000'],
};

const approaching = new Set<Checked>();
const crossed = new Set<Checked>();

/**
 * Records that a counter has crossed its limit. One that wraps around has done so if it is small after it was close to
 * the limit.
 */
function onCounter(name: Checked, signed: number): void {
  const value = signed < 0 ? signed >>> 0 : signed;
  const limit = limits[name] as number;
  if (value > limit / 2 && value < limit) approaching.add(name);
  else if ((value >= limit || approaching.has(name)) && !crossed.has(name)) {
    crossed.add(name);
    appendFileSync(file, `${name}\n`);
  }
}

/** Returns the code to append to a chunk of the build, which exports none of the objects concerned. */
function patchFor(source: string): string {
  const probes = Object.entries(PROBES)
    .filter(([, [owner]]) => source.includes(`\nconst ${owner} = class`))
    .map(
      ([name, [owner, method, value]]) => `{
        const original = ${owner}.prototype.${method};
        if (original) ${owner}.prototype.${method} = function (argument) {
          const result = original.apply(this, arguments);
          onAgedCounter('${name}', ${value});
          return result;
        };
      }`,
    );
  const ageing = source.includes('\nconst origins = {') ? `Object.assign(origins, ${JSON.stringify(origins)});` : '';
  return `\n${ageing}${probes.join('')}`;
}

Object.assign(globalThis, { onAgedCounter: onCounter });
registerHooks({
  load(url, context, next) {
    const loaded = next(url, context);
    if (!url.includes('/.dist/')) return loaded;
    const source = `${loaded.source}`;
    return { ...loaded, source: source + patchFor(source) };
  },
});

const real = { thread: performance.now.bind(performance), machine: process.hrtime.bigint, wall: Date.now };
performance.now = (): number => real.thread() + shiftsMs.thread;
process.hrtime.bigint = (): bigint => real.machine() + BigInt(shiftsMs.machine) * 1_000_000n;
Date.now = (): number => real.wall() + shiftsMs.wall;

// Threads exchange readings of the machine's clock, so all of them need the same shift.
threads.Worker = class extends threads.Worker {
  constructor(program: string | URL, options?: threads.WorkerOptions) {
    super(program, { ...options, execArgv: [...(options?.execArgv ?? []), '--import', import.meta.url] });
  }
};
syncBuiltinESMExports();
