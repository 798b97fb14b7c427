/**
 * Measures the free space on the disks of the state directory and the SQLite store, checks that the directory still
 * exists, and refills the reserve. Readers get the latest results, so they never wait for a disk.
 */

import type { Log } from '../../base/ports.ts';
import type { DiskFacts } from '../../protocol/node-facts.ts';
import { type DiskStats, diskReader, type ReadDisk } from './disk-space.ts';
import type { StateDirectory } from './state-directory.ts';

const POLL_MS = 5000;
const TMPFS_TYPE = 0x0102_1994;
const LOW_FRACTION = 0.15;
/**
 * The thresholds for reporting a disk that has less than `LOW_FRACTION` free. Below `URGENT` it is reported
 * immediately, and below `LASTING` after `LASTING_MS`.
 */
const URGENT = { bytes: 256 * 1024 ** 2, inodes: 1000 };
const LASTING = { bytes: 20 * 1024 ** 3, inodes: 100_000 };
const LASTING_MS = 600_000;

export class DiskGauge {
  facts: DiskFacts | null = null;
  readonly use: DiskFacts['use'];
  readonly path: string;
  readonly read: ReadDisk;
  #lowSinceMs: number | null = null;

  constructor(use: DiskFacts['use'], path: string) {
    this.use = use;
    this.path = path;
    this.read = diskReader(path);
  }

  /**
   * Records a measurement, and returns null if the free space is unknown. `isShort` is true if writes fail for lack of
   * space, which is the only sign of a user quota.
   */
  update(stats: DiskStats | null, isShort: boolean, nowMs: number): DiskFacts | null {
    if (stats === null || stats.blockBytes === null) {
      const isFull = isShort || stats?.bavail === 0;
      this.facts = isFull ? { use: this.use, freeBytes: 0, totalBytes: 0, freeInodes: null, isLow: true } : null;
      return this.facts;
    }
    const { blockBytes, blocks, bfree, bavail, files, ffree } = stats;
    // Like `df`, this omits the blocks that are reserved for root.
    const [freeBytes, totalBytes] = [bavail * blockBytes, (blocks - bfree + bavail) * blockBytes];
    const isBelow = ({ bytes, inodes }: typeof URGENT): boolean =>
      freeBytes < Math.min(bytes, LOW_FRACTION * totalBytes) || ffree < Math.min(inodes, LOW_FRACTION * files);
    this.#lowSinceMs = isBelow(LASTING) ? (this.#lowSinceMs ?? nowMs) : null;
    const isLow = isShort || isBelow(URGENT) || nowMs - (this.#lowSinceMs ?? nowMs) >= LASTING_MS;
    const medium = stats.type === TMPFS_TYPE && { isInMemory: true as const };
    this.facts = { use: this.use, freeBytes, totalBytes, freeInodes: files > 0 ? ffree : null, isLow, ...medium };
    return this.facts;
  }
}

interface MonitoredStore {
  /** The folder of a named SQLite store. */
  readonly folder: string | null;
  /** Returns true if the node may need to write a rescue file. */
  isInUse(): boolean;
}

export class DiskMonitor {
  isDirectoryMissing = false;
  readonly #gauges: DiskGauge[] = [];
  readonly #directory: StateDirectory | null;
  readonly #store: MonitoredStore | null;
  readonly #log: Log;
  readonly #timer: NodeJS.Timeout;
  #polling: Promise<void>;

  constructor(directory: StateDirectory | null, store: MonitoredStore | null, log: Log) {
    this.#directory = directory;
    this.#store = store;
    this.#log = log;
    if (directory !== null) this.#gauges.push(new DiskGauge('state', directory.path));
    if (store?.folder) this.#gauges.push(new DiskGauge('store', store.folder));
    this.#timer = setTimeout(() => {
      this.#polling = this.#polling.then(() => this.#poll());
    }, POLL_MS).unref();
    this.#polling = this.#poll();
  }

  get facts(): DiskFacts[] {
    return this.#gauges.flatMap(({ facts }) => facts ?? []);
  }

  async #poll(): Promise<void> {
    await Promise.all([this.#checkDirectory(), ...this.#gauges.map((gauge) => this.#measure(gauge))]);
    // A directory that has replaced the node's own may belong to another node.
    const hasStore = this.#store?.isInUse() === true;
    if (!this.isDirectoryMissing) await this.#directory?.maintain((this.#gauges[0] as DiskGauge).read, hasStore);
    this.#timer.refresh();
  }

  async #checkDirectory(): Promise<void> {
    const isMissing = (await this.#directory?.isMissing()) ?? this.isDirectoryMissing;
    if (isMissing === this.isDirectoryMissing) return;
    this.isDirectoryMissing = isMissing;
    const fields = { path: this.#directory?.path };
    if (isMissing) this.#log.write('error', 'state directory has vanished', fields);
    else this.#log.write('info', 'state directory is back', fields);
  }

  async #measure(gauge: DiskGauge): Promise<void> {
    const stats = await gauge.read();
    const isShort = gauge.use === 'state' && this.#directory?.reserve.isShort === true;
    const wasLow = gauge.facts?.isLow ?? false;
    const { isLow, ...fields } = gauge.update(stats, isShort, performance.now()) ?? { use: gauge.use, isLow: false };
    if (isLow && !wasLow) this.#log.write('warn', 'disk space is low', { path: gauge.path, ...fields });
    if (wasLow && !isLow && stats !== null)
      this.#log.write('info', 'disk has space again', { path: gauge.path, ...fields });
  }

  async close(): Promise<void> {
    clearTimeout(this.#timer);
    await this.#polling;
  }
}
