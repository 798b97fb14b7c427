/**
 * A client process of `npm run bench -- hot`. It reads one key as fast as possible and reports its read rate to the
 * parent on request.
 */

import { type Client, type ConnectOptions, connect } from '../../src/client.ts';
import { answerQuestions } from '../child.ts';
import { type RunningLoops, startLoops } from '../load.ts';

export interface Reading {
  readonly endpoints: readonly string[];
  readonly options: Pick<ConnectOptions, 'reads' | 'nearCache'>;
  readonly key: string;
  readonly loops: number;
}

/** The read statistics that this process reports to its parent. They cover the time since the previous report. */
export interface Counted {
  readonly readsPerSecond: number;
  readonly oldestMs: number;
}

/** One in this many reads uses `getEntry` instead of `get`, to sample how stale the cached values are. */
const READS_PER_ENTRY = 64;

let client: Client | null = null;
let running: RunningLoops | null = null;
let reads = 0;
let oldestMs = 0;
let sinceMs = 0;

async function read(kv: Client, key: string, index: number): Promise<void> {
  if (index % READS_PER_ENTRY === 0) {
    const entry = await kv.getEntry(key);
    oldestMs = Math.max(oldestMs, entry?.staleMs ?? 0);
  } else if ((await kv.get(key)) === null) throw new Error(`'${key}' was not found`);
  reads += 1;
}

answerQuestions(async (question: Reading | 'count' | 'stop'): Promise<Counted> => {
  const nowMs = performance.now();
  const counted = { readsPerSecond: (reads * 1000) / (nowMs - sinceMs), oldestMs };
  [reads, oldestMs, sinceMs] = [0, 0, nowMs];
  if (question === 'stop') {
    await running?.stop();
    await client?.close();
  } else if (question !== 'count') {
    const kv = await connect(question.endpoints, { ...question.options, timeoutMs: 30_000 });
    client = kv;
    running = startLoops(question.loops, (index) => read(kv, question.key, index));
  }
  return counted;
});
