/**
 * `npm run bench -- crossover`: finds the input size above which a CPU-heavy task, such as parsing or hashing rows,
 * should run on a worker thread. The thresholds in src/bulk/tasks.ts are based on its results. The criterion is the
 * busy time of the main thread, because that is what delays other requests.
 */
import { Piscina } from 'piscina';
import { WireRowWriter } from '../../src/base/wire-rows.ts';
import { encodeRows } from '../../src/bulk/row-text.ts';
import { runTask, type TaskKind } from '../../src/bulk/tasks.ts';
import { digits, table } from '../figures.ts';
import { decimal, flag, integers, runTool, someOf } from '../options.ts';

/** For each task that can run on a worker thread, a function that creates an input of approximately the given size. */
const inputs = {
  parseRows: (bytes: number) => encodeRows(packedRows(bytes)).slice(),
  encodeRows: packedRows,
  sha256: (bytes: number) => new Uint8Array(bytes).fill(7),
  rowsDigest: packedRows,
} as const satisfies Record<TaskKind, (bytes: number) => Uint8Array<ArrayBuffer>>;

/** A worker thread adds latency, so it is worthwhile only if it at least halves the main thread's busy time. */
const BUSY_RATIO_MAX = 0.5;
const WARM_UP_PASSES = 20;
/** The number of task runs between two readings of the clock. Reading it after every run would distort short runs. */
const PASSES_AT_ONCE = 16;

/** The duration of one run of a task in microseconds, from its start until the main thread has the output. */
interface Figure {
  readonly whole: number;
  /** The CPU time of the main thread. */
  readonly busy: number;
}

interface Row {
  readonly bytes: number;
  readonly here: Figure;
  readonly there: Figure;
}

await runTool(
  {
    name: 'bench -- crossover',
    about: 'Finds the input size above which a task should run on a worker thread instead of the main thread.',
    options: {
      only: someOf('tasks to measure', Object.keys(inputs) as TaskKind[]),
      sizes: integers('input sizes in bytes', [64, 256, 1024, 4096, 16_384, 65_536, 262_144, 1_048_576], 2 ** 26),
      milliseconds: decimal('measurement time per size, on each of the two threads', 300, 60_000),
      json: flag('print JSON instead of tables'),
    },
  },
  async ({ only, sizes, milliseconds, json }) => {
    const filename = new URL('../../src/io/threads/worker.ts', import.meta.url).href;
    await using threads = new Piscina({ filename, minThreads: 1, maxThreads: 1, recordTiming: false });
    const all: Partial<Record<TaskKind, Row[]>> = {};
    for (const kind of only) {
      const rows: Row[] = [];
      for (const size of sizes) {
        const input = inputs[kind](size);
        const here = await measure(() => runTask(kind, input), milliseconds);
        const there = await measure(() => {
          // The input is copied before the transfer, as in a real node, which must copy it out of a reused receive
          // buffer.
          const sent = input.slice();
          // @ts-expect-error: Piscina infers the type of the list from the wrong overload of `postMessage`.
          return threads.run({ kind, input: sent }, { transferList: [sent.buffer] });
        }, milliseconds);
        rows.push({ bytes: input.length, here, there });
      }
      all[kind] = rows;
      if (!json) process.stdout.write(`${reportOf(kind, rows)}\n\n`);
    }
    if (json) process.stdout.write(`${JSON.stringify(all, null, 2)}\n`);
    return 0;
  },
);

async function measure(pass: () => unknown, milliseconds: number): Promise<Figure> {
  for (let count = 0; count < WARM_UP_PASSES; count += 1) await pass();
  const [beganMs, before] = [performance.now(), process.threadCpuUsage()];
  let passes = 0;
  do {
    for (let count = 0; count < PASSES_AT_ONCE; count += 1) await pass();
    passes += PASSES_AT_ONCE;
  } while (performance.now() < beganMs + milliseconds);
  const { user, system } = process.threadCpuUsage(before);
  return { whole: ((performance.now() - beganMs) * 1000) / passes, busy: (user + system) / passes };
}

function reportOf(kind: TaskKind, rows: readonly Row[]): string {
  const isWorth = rows.map(({ here, there }) => there.busy <= here.busy * BUSY_RATIO_MAX);
  const first = rows[isWorth.lastIndexOf(false) + 1];
  const verdict = first === undefined ? 'stays on the main thread' : `a worker from ${first.bytes} bytes on`;
  const columns = ['bytes', 'here, µs', 'by a worker, µs', 'main thread busy: here, µs', 'by a worker, µs'];
  const cells = rows.map(({ bytes, here, there }) => [
    `${bytes}`,
    ...[here.whole, there.whole, here.busy, there.busy].map(digits),
  ]);
  return `${kind}: ${verdict}\n\n${table(columns, cells)}`;
}

/**
 * Returns about `bytes` of key-value rows in the binary format of bulk transfers, but at least one row. Keys have 16
 * bytes and values 64.
 */
function packedRows(bytes: number): Uint8Array<ArrayBuffer> {
  const writer = new WireRowWriter();
  const value = Buffer.alloc(64, 'v');
  let written = 0;
  do {
    const key = Buffer.from(`key${`${written}`.padStart(13, '0')}`);
    writer.append(Buffer.concat([key, value]), 0, key.length, key.length + value.length, 0);
    written += key.length + value.length;
  } while (written < bytes);
  return writer.take().slice();
}
