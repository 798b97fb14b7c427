/**
 * Defines the load generator's operation types, parses `--mix` and picks operations according to its weights. For
 * example, `get=80,put=15,lock=5` makes 80 % of the operations gets. The weights need not add up to 100.
 */
import { usage } from '../../src/errors.ts';

/**
 * The operation types that `--mix` accepts. The latency of `lock` includes the release. A `trylock` that finds the lock
 * busy is counted as rejected.
 */
const mixKinds = ['get', 'put', 'cas', 'delete', 'incr', 'lock', 'trylock'] as const;
export type MixKind = (typeof mixKinds)[number];

/** The operation types that `--mix` can select, plus the two kinds of counter increment that `--verify` adds. */
export type Kind = MixKind | 'increment-lock' | 'increment-cas';

/** All operation types, in the order of the report's rows. */
export const kinds: readonly Kind[] = [...mixKinds, 'increment-lock', 'increment-cas'];

/** The relative frequency of each operation type. All weights are positive. */
type MixWeights = readonly (readonly [kind: MixKind, weight: number])[];

/** Parses the value of `--mix`, such as `get=80,put=20`. Throws a KV_USAGE error that names the invalid part. */
export function parseMix(text: string): MixWeights {
  const weights = text.split(',').map(parsePart);
  const repeated = weights.find(([kind], index) => weights.findIndex(([other]) => other === kind) !== index);
  if (repeated !== undefined) throw usage(`--mix: '${repeated[0]}' is listed more than once`);
  return weights;
}

function parsePart(part: string): readonly [MixKind, number] {
  const [name = '', weightText, ...rest] = part.trim().split('=');
  const kind = mixKinds.find((known) => known === name);
  if (kind === undefined) throw usage(`--mix: unknown operation '${name}'; expected one of ${mixKinds.join(', ')}`);
  const weight = Number(weightText);
  if (rest.length > 0 || weightText?.trim() === '' || !(weight > 0 && weight < Number.POSITIVE_INFINITY)) {
    throw usage(`--mix: '${part.trim()}' needs a weight above 0, for example ${kind}=10`);
  }
  return [kind, weight];
}

/** Picks operation types in proportion to their weights. */
export class Mix {
  readonly #kinds: readonly MixKind[];
  /** The cumulative probability of the operation types up to and including each index. */
  readonly #bounds: readonly number[];

  constructor(weights: MixWeights) {
    const total = weights.reduce((sum, [, weight]) => sum + weight, 0);
    let sum = 0;
    this.#kinds = weights.map(([kind]) => kind);
    this.#bounds = weights.map(([, weight]) => {
      sum += weight;
      return sum / total;
    });
  }

  /** Maps a random number in [0, 1) to an operation type. */
  pick(random: number): MixKind {
    let index = 0;
    while (index < this.#bounds.length - 1 && random >= (this.#bounds[index] as number)) index += 1;
    return this.#kinds[index] as MixKind;
  }
}
