/**
 * Checks `scan` and `range` in the simulator while other keys are written and deleted and primaries change. A
 * successful call must return each permanent (never deleted) key within its bounds exactly once, and `range` must
 * return the keys in order. The linearizability checker cannot verify this, because to it a key that a scan missed
 * looks like a key that was never read.
 */

import type { BatchOperation } from '../../../src/client/requests/batch.ts';
import type { RangeOptions } from '../../../src/client/requests/scan.ts';
import { chance } from '../../../src/testing/cluster/swarm.ts';
import { ClientLoop } from './run-part.ts';

/** The number of keys that are never deleted, so every scan must return them. They fill several pages per partition. */
const KEYS = 24;
const PAGE_SIZE_MAX = 4;
/** The probability of a pause after each scanned entry, so that a scan lasts long enough to overlap with faults. */
const PAUSES = 0.5;
/** The fraction of iterations that list the keys with `range` instead of `scan`. */
const RANGES = 0.5;

/** The bounds and direction of a range query. The simulator's keys are ASCII, so string comparison gives byte order. */
interface Bounds extends RangeOptions {
  readonly from: string;
  readonly to: string;
  readonly reverse: boolean;
}

function isWithin({ from, to }: Bounds, key: string): boolean {
  return key >= from && key < to;
}

export class LastingScans extends ClientLoop {
  async run(): Promise<void> {
    while (this.load.running) {
      await this.sleep(this.random.float() * 2 * this.load.settings.thinkMs);
      if (this.load.resumed !== null) await this.load.resumed;
      if (this.load.running) await this.#scan();
    }
  }

  async #scan(): Promise<void> {
    const { recorder, counters, lasting, names, cluster } = this.load;
    const kind = chance(this.random, RANGES) ? 'lasting range' : 'lasting scan';
    try {
      await this.#putMissing();
      const existing = [...lasting].filter((key) => names.isCurrent(key));
      const found = new Map<string, number>();
      const pageSize = 1 + this.random.below(PAGE_SIZE_MAX);
      const options = { prefix: '{lasting', values: false, pageSize };
      const bounds = kind === 'lasting range' ? this.#chooseBounds(existing) : null;
      const { client } = this.sim;
      let previous: string | null = null;
      for await (const { key } of bounds === null ? client.scan(options) : client.range({ ...options, ...bounds })) {
        if (bounds !== null && !(isWithin(bounds, key) && (previous === null || key < previous === bounds.reverse)))
          cluster.world.fail('scan', `${this.name} found '${key}' after '${previous}' in ${JSON.stringify(bounds)}`);
        previous = key;
        found.set(key, (found.get(key) ?? 0) + 1);
        if (chance(this.random, PAUSES)) await this.sleep(this.random.float() * this.load.settings.thinkMs);
      }
      counters.operation(kind, 'ok');
      for (const key of existing.filter((one) => bounds === null || isWithin(bounds, one))) {
        const times = found.get(key) ?? 0;
        if (times !== 1 && names.isCurrent(key))
          cluster.world.fail('scan', `${this.name} found '${key}' ${times} times, although it existed throughout`);
      }
    } catch (error) {
      recorder.mustBeExpected(kind, error);
      counters.operation(kind, 'fail');
    }
  }

  /** Returns random options for a range query: a direction and, half of the time, two of `keys` as bounds. */
  #chooseBounds(keys: readonly string[]): Bounds {
    const reverse = chance(this.random, 0.5);
    if (keys.length === 0 || chance(this.random, 0.5)) return { from: '', to: '~', reverse };
    const [from, to] = [0, 1].map(() => keys[this.random.below(keys.length)] as string).sort() as [string, string];
    return { from, to, reverse };
  }

  /**
   * Creates any missing permanent keys, which are the keys that every scan must return. A temporary key is written
   * before each one and then deleted. This leaves gaps in the primary's key table, so a replica that is rebuilt from a
   * snapshot stores the keys at different positions, which a scan must tolerate after a failover.
   */
  async #putMissing(): Promise<void> {
    const { lasting, names } = this.load;
    const missing = Array.from({ length: KEYS }, (_, index) => names.of(`lasting${index}`)).filter(
      (key) => !lasting.has(key),
    );
    if (missing.length === 0) return;
    const puts = missing.flatMap((key): BatchOperation<string>[] => [
      { put: `${key}/passing`, value: '' },
      { put: key, value: '' },
    ]);
    const results = await this.client.batch(puts);
    missing.forEach((key, index) => {
      if (results[2 * index + 1]?.ok === true) lasting.add(key);
    });
    await this.client.batch(missing.map((key) => ({ delete: `${key}/passing` })));
  }
}
