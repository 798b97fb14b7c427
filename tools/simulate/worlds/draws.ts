/**
 * The random choices that make up a seed's world. Each dimension, such as the layout or the round-trip time, has its
 * own random stream, so adding a dimension changes no other choice of any seed.
 */
import { Prng } from '../../../src/base/prng.ts';
import { pick } from '../../../src/testing/cluster/swarm.ts';
import { usage } from '../../options.ts';

/**
 * Seeds from this one draw their entire configuration. Lower seeds retain the meaning that regression tests rely on.
 */
export const FIRST_WORLD_SEED = 100_000_000;

/** A value for each of some dimensions, as text. */
export type Choices = Readonly<Record<string, string>>;

export class Draws {
  /** The value of each dimension that was drawn so far. */
  readonly chosen: Record<string, string> = {};
  readonly #random: Prng;
  readonly #fixed: Choices;

  /** @param fixed The values that replace the seed's own choices. */
  constructor(seed: number, fixed: Choices = {}) {
    this.#random = new Prng(seed).fork('world');
    this.#fixed = fixed;
  }

  /**
   * Returns the seed's value for a dimension, which is the same in every call. A value that is listed several times is
   * more likely.
   * @throws KeyvalError KV_USAGE if the dimension is fixed to a value that is not listed
   */
  pick<const Value extends string | number | boolean>(dimension: string, values: readonly Value[]): Value {
    const fixed = this.#fixed[dimension];
    const value =
      fixed === undefined ? pick(this.#random.fork(dimension), values) : values.find((one) => `${one}` === fixed);
    if (value === undefined)
      throw usage(`--set ${dimension} must be one of ${[...new Set(values)].join(', ')}; got '${fixed}'`);
    this.chosen[dimension] = `${value}`;
    return value;
  }
}

/** Lists each value `count` times, which makes `Draws.pick` choose it that many times as often. */
export function times<const Value>(count: number, values: readonly Value[]): Value[] {
  return values.flatMap((value) => Array<Value>(count).fill(value));
}
