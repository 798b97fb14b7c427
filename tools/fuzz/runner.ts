/** Runs fuzz inputs against a target, and uses fast-check to search for inputs that fail. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import fc from '../../test/helpers/fast-check.ts';
import { signatureOf } from './finding.ts';
import { inputSequences } from './inputs.ts';
import type { Target } from './target.ts';

/** One search runs about this many inputs, unless it finds a failure. */
const SEARCH_INPUTS = 400;
const SHRINK_TRIES_MAX = 2000;

export interface Failure {
  readonly error: unknown;
  /** The inputs since the target's last reset. */
  readonly inputs: readonly Uint8Array[];
}

/**
 * Runs the inputs in order, and resets the target before each `inputsPerLife` of them. Returns the first exception or
 * unhandled rejection, or null if there is none.
 */
export async function runInputs(target: Target, all: readonly Uint8Array[]): Promise<Failure | null> {
  for (let from = 0; from < all.length; from += target.inputsPerLife) {
    const inputs: Uint8Array[] = [];
    const errors: unknown[] = [];
    const onRejection = (reason: unknown): void => void errors.push(reason);
    process.on('unhandledRejection', onRejection);
    try {
      target.reset();
      for (const input of all.slice(from, from + target.inputsPerLife)) {
        inputs.push(input);
        await target.run(input);
      }
    } catch (error) {
      errors.push(error);
    }
    // Node.js reports unhandled rejections only when the event-loop turn ends.
    await nextTurn();
    process.off('unhandledRejection', onRejection);
    if (errors.length > 0) return { error: errors[0], inputs };
  }
  return null;
}

/** Searches one target for failures. It reports each kind of failure once. */
export class Fuzzer {
  readonly #target: Target;
  readonly #sequences: fc.Arbitrary<Uint8Array[]>;
  readonly #onRun: (inputs: readonly Uint8Array[]) => void;
  readonly #reported: Set<string> = new Set();

  /** `onRun` receives each sequence of inputs before it runs. */
  constructor(target: Target, onRun: (inputs: readonly Uint8Array[]) => void = () => undefined) {
    this.#target = target;
    this.#sequences = fc.limitShrink(inputSequences(target), SHRINK_TRIES_MAX);
    this.#onRun = onRun;
  }

  /** Runs the inputs that `seed` determines. Returns the first new failure, after shrinking it, or null. */
  async search(seed: number): Promise<Failure | null> {
    let smallest = null as Failure | null;
    const property = fc.property(this.#sequences, async (inputs) => {
      this.#onRun(inputs);
      const failure = await runInputs(this.#target, inputs);
      if (failure === null) return true;
      const signature = signatureOf(failure.error);
      // While fast-check shrinks a failure, a different one does not count.
      if (smallest === null ? this.#reported.has(signature) : signature !== signatureOf(smallest.error)) return true;
      this.#reported.add(signature);
      smallest = failure;
      return false;
    });
    // The average sequence has half of the maximum length.
    const numRuns = Math.ceil((2 * SEARCH_INPUTS) / this.#target.inputsPerLife);
    // Without its default reporter, `assert` does not throw for a failure.
    await fc.assert(property, { seed, numRuns, noDefaultPlugins: true });
    return smallest;
  }
}
