/**
 * Measures the event-loop delay of a test thread. The figures are in shared memory, so ava's main thread can read them
 * even while that thread is blocked.
 */
import { relative } from 'node:path';
import { fileURLToPath } from 'node:url';

const TICK_MS = 50;
const [LAST_TICK, LONGEST] = [0, 1];

export class LoopDelay {
  readonly memory: Int32Array;

  constructor(memory: Int32Array = new Int32Array(new SharedArrayBuffer(8))) {
    this.memory = memory;
  }

  reset(nowMs: number = uptimeMs()): void {
    Atomics.store(this.memory, LAST_TICK, nowMs);
    Atomics.store(this.memory, LONGEST, 0);
  }

  onTick(nowMs: number = uptimeMs()): void {
    Atomics.store(this.memory, LONGEST, this.longestMs(nowMs));
    Atomics.store(this.memory, LAST_TICK, nowMs);
  }

  /** Returns the longest delay since the last reset, including one that has not ended. */
  longestMs(nowMs: number = uptimeMs()): number {
    return Math.max(nowMs - Atomics.load(this.memory, LAST_TICK) - TICK_MS, Atomics.load(this.memory, LONGEST));
  }
}

function uptimeMs(): number {
  return Math.round(process.uptime() * 1000);
}

/** Starts measuring. ava calls it in each test thread, with the memory of each thread's first file. */
export default async function measureDelay(memories: Readonly<Record<string, Int32Array>>): Promise<void> {
  // The main thread also loads this module, and must not import ava.
  const { default: test } = await import('ava');
  const delay = new LoopDelay(memories[relative('.', fileURLToPath(test.meta.file))]);
  delay.reset();
  setInterval(() => delay.onTick(), TICK_MS).unref();
}
