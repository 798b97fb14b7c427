/** Reads a watch, sometimes slowly, and sometimes closes it and resumes from its cursor on another client. */
import type { Prng } from '../../../src/base/prng.ts';
import type { Watch } from '../../../src/client/watch/watch.ts';
import type { KeyvalError } from '../../../src/errors.ts';
import { chance, pick, spread } from '../../../src/testing/cluster/swarm.ts';
import type { SideClient } from '../combined/side-client.ts';
import { type Actor, RESTART_MS } from './actor.ts';
import type { WatchModel } from './watch-model.ts';

const STALL_MS = { least: 50, most: 12_000 } as const;

export class Watcher implements Actor {
  error: KeyvalError | null = null;
  readonly #sides: readonly SideClient[];
  readonly #model: WatchModel;
  readonly #hasValues: boolean;
  readonly #random: Prng;
  /** The probabilities that the reader stalls, or moves to a new watch, after an update. */
  readonly #stallShare: number;
  readonly #moveShare: number;
  #watch: Watch | null = null;
  #isClosed = false;

  constructor(sides: readonly SideClient[], model: WatchModel, hasValues: boolean, random: Prng) {
    this.#sides = sides;
    this.#model = model;
    this.#hasValues = hasValues;
    this.#random = random;
    this.#stallShare = pick(random, [0, 0.03, 0.3]);
    this.#moveShare = pick(random, [0, 0.03, 0.2]);
  }

  get lag(): string | null {
    return this.#model.isCurrent ? null : `the watch of '${this.#model.scope.name}' is not up to date`;
  }

  async run(): Promise<void> {
    while (!this.#isClosed) {
      const side = pick(this.#random, this.#sides);
      await this.#read(side);
      await side.sleep(this.error === null ? spread(this.#random, 1, 2000) : RESTART_MS);
    }
  }

  async #read(side: SideClient): Promise<void> {
    const { client, load, name } = side;
    const { world } = load.cluster;
    const model = this.#model;
    let hasSynced = false;
    model.onOpen();
    try {
      this.#watch = client.watch({ ...model.scope.range, values: this.#hasValues, after: model.cursor });
      for await (const update of this.#watch) {
        if (world.trace.wanted) world.trace.line(name, `watch ${model.scope.name}: ${update.type}`);
        this.error = null;
        hasSynced ||= update.type === 'synced';
        model.onUpdate(update);
        if (!load.running) continue;
        if (chance(this.#random, this.#moveShare)) break;
        if (chance(this.#random, this.#stallShare))
          await side.sleep(spread(this.#random, STALL_MS.least, STALL_MS.most));
      }
    } catch (error) {
      this.error = load.recorder.mustBeExpected(`watch by ${name}`, error);
      if (hasSynced && this.error?.code !== 'KV_VERSION')
        world.fail('C13: watch ended', `the watch of '${model.scope.name}' failed after it was synced: ${error}`);
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#watch?.close();
  }
}
