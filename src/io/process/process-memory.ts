/** Reads the memory of this process from the operating system and the buffer allocator, and collects its garbage. */
import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { machineMemoryBytes } from './machine-memory.ts';

/** The first of this many collections also returns the heap's unused pages to the operating system, which is slower. */
const COLLECTIONS_PER_RELEASE = 64;

interface Sample {
  readonly residentBytes: number;
  readonly bufferBytes: number;
}

export class SystemMemory {
  readonly availableBytes: number = machineMemoryBytes();
  #gc: NodeJS.GCFunction | null = null;
  #collections = 0;
  /** The memory of long strings, which Node.js stores outside the heap, as of the last sample. */
  #stringBytes = 0;
  #sample: Sample = { residentBytes: 0, bufferBytes: 0 };

  /** Returns the previous sample if the process has no free file descriptor, which Linux needs for a new one. */
  sample(): Sample {
    try {
      const { rss, arrayBuffers, external } = process.memoryUsage();
      this.#stringBytes = Math.max(0, external - arrayBuffers);
      this.#sample = { residentBytes: rss, bufferBytes: arrayBuffers };
    } catch {
      // The next sample tries again.
    }
    return this.#sample;
  }

  heapBytes(): number {
    const spaces = getHeapSpaceStatistics().filter(({ space_name }) => space_name !== 'new_space');
    return spaces.reduce((sum, space) => sum + space.space_used_size, this.#stringBytes);
  }

  collect(): void {
    this.#gc ??= globalThis.gc ?? exposeCollector();
    if (this.#collections % COLLECTIONS_PER_RELEASE === 0)
      this.#gc({ type: 'major', execution: 'sync', flavor: 'last-resort' });
    else this.#gc();
    this.#collections += 1;
  }
}

/** Returns V8's `gc` function, which only contexts that are created while `--expose-gc` is set have. */
function exposeCollector(): NodeJS.GCFunction {
  setFlagsFromString('--expose-gc');
  const gc: NodeJS.GCFunction = runInNewContext('gc');
  setFlagsFromString('--no-expose-gc');
  return gc;
}

/** Reports the process ID, CPU time and resident memory for the node's status. */
export function processFacts(): { pid: number; cpuMicros: number; systemMicros: number; residentBytes: number } {
  const { user, system } = process.cpuUsage();
  return { pid: process.pid, cpuMicros: user + system, systemMicros: system, residentBytes: process.memoryUsage.rss() };
}
