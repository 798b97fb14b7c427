/**
 * Tests countdown latches (C25). A client waits on a latch while it concurrently calls `countDown` with worker IDs.
 * Some IDs are repeated, and each must count only once.
 */
import { KeyvalError } from '../../../src/errors.ts';
import { chance, pick, spread } from '../../../src/testing/cluster/swarm.ts';
import type { SideClient } from '../combined/side-client.ts';
import { RESTART_MS } from '../coordination/actor.ts';
import { PREFIX, Recipe } from './recipe.ts';

const NAME = `${PREFIX}{latch}`;

interface Countdown {
  readonly name: string;
  readonly count: number;
  /** The worker IDs that have been passed to the latch's `countDown`, whether or not the call succeeded. */
  readonly called: Set<string>;
  /** The worker IDs for which the latch's `countDown` has succeeded. */
  readonly counted: Set<string>;
  /** The partition's restart count when the latch was created. If it has changed, the latch may have been lost. */
  readonly restarts: number;
}

export class Latches extends Recipe {
  readonly name = 'latch';
  readonly key: string = NAME;
  #latches = 0;

  async step(side: SideClient): Promise<void> {
    await this.probe(side);
    await side.sleep(spread(side.random, 1000, 6000));
  }

  /** Counts a new latch down and waits for it. Returns the error if that fails. */
  async probe(side: SideClient): Promise<unknown> {
    const { random, load } = side;
    this.#latches += 1;
    const latch: Countdown = {
      name: `${NAME}/${this.#latches}`,
      count: pick(random, [1, 2, 3]),
      called: new Set(),
      counted: new Set(),
      restarts: this.restarts,
    };
    const aborter = new AbortController();
    const opened = this.#wait(side, latch, aborter.signal);
    let error: KeyvalError | undefined;
    while (latch.counted.size < latch.count && (error === undefined || load.running)) {
      await side.sleep(error === undefined ? spread(random, 1, 1500) : RESTART_MS);
      await load.resumed;
      const ids = Array.from({ length: chance(random, 0.3) ? 2 : 1 }, () => `worker${random.below(latch.count)}`);
      error = (await Promise.all(ids.map((id) => this.#countDown(side, latch, id)))).find((one) => one !== undefined);
    }
    void this.#abortIfHopeless(side, latch, aborter);
    const result = await opened;
    aborter.abort();
    return error ?? result;
  }

  async #abortIfHopeless(side: SideClient, latch: Countdown, aborter: AbortController): Promise<void> {
    while (!aborter.signal.aborted && latch.counted.size === latch.count && latch.restarts === this.restarts)
      await side.sleep(RESTART_MS);
    aborter.abort();
  }

  async #wait(side: SideClient, { name, count, called }: Countdown, signal: AbortSignal): Promise<unknown> {
    const result = await side.attempt('latch', side.client.latch(name, count).wait({ signal }));
    if (result instanceof KeyvalError) return result;
    this.counters.count('latchesOpened');
    if (called.size < count)
      this.world.fail('C25: latch opened early', `'${name}' opened after ${called.size} of ${count} IDs`);
    return result;
  }

  async #countDown(side: SideClient, latch: Countdown, id: string): Promise<KeyvalError | undefined> {
    const { name, count, called, counted } = latch;
    called.add(id);
    const most = count - new Set([...counted, id]).size;
    const remaining = await side.attempt('latch', side.client.latch(name, count).countDown(id));
    if (remaining instanceof KeyvalError) return remaining;
    counted.add(id);
    const least = count - called.size;
    if (remaining < least || (remaining > most && latch.restarts === this.restarts)) {
      const text = `'${name}' reports ${remaining} remaining IDs after ${id}, instead of ${least} to ${most}`;
      this.world.fail('C25: wrong latch count', text);
    }
    return undefined;
  }
}
