/**
 * Decides how much an import may request from Redis in one round trip. Redis counts pending replies against
 * `maxmemory`, so a large one makes a full server evict keys or reject writes.
 */
import { infoField } from './server.ts';

/** The most that a batch of several keys takes, however much memory is free. */
export const BATCH_BYTES: number = 4 * 1024 * 1024;
/** The minimum of `stepBytes`. It fits the reply buffer of 16 KiB that Redis allocates for every connection. */
const STEP_BYTES_MIN = 15 * 1024;
/**
 * The share of the server's free memory that pending replies may use. The rest covers the application's writes, and
 * replies that exceed their estimates.
 */
const FREE_SHARE = 1 / 4;

export class SourceMemory {
  /** The size of the replies that may be pending, which is Infinity if the server has no limit. */
  stepBytes: number = STEP_BYTES_MIN;
  isKnown = false;

  constructor(info: string) {
    this.update(info);
  }

  get batchBytes(): number {
    return Math.min(this.stepBytes, BATCH_BYTES);
  }

  get isScarce(): boolean {
    return this.stepBytes < BATCH_BYTES;
  }

  /** Takes the server's latest INFO. A server that does not reveal its memory is assumed to be full. */
  update(info: string): void {
    const limit = Number(infoField(info, 'maxmemory'));
    const used = Number(infoField(info, 'used_memory')) - Number(infoField(info, 'mem_not_counted_for_evict') ?? 0);
    const free = limit === 0 ? Infinity : limit - used;
    this.isKnown = !Number.isNaN(free);
    this.stepBytes = Math.max(STEP_BYTES_MIN, this.isKnown ? Math.floor(free * FREE_SHARE) : 0);
  }
}
