/**
 * Runs fuzz inputs against a target, resets the target periodically, and reports the first failure. Unhandled promise
 * rejections surface only on the next event-loop turn. When one occurs, the inputs since the previous turn are rerun
 * individually to find the cause.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Target } from '../target.ts';

export interface Failure {
  readonly error: unknown;
  /** The inputs since the target's last reset, up to the one that failed. */
  readonly inputs: readonly Uint8Array[];
}

/**
 * Callbacks that record the fuzzer's progress, so that another thread can report which inputs caused a hang. `life` is
 * called when the fuzz target is reset, and `input` before each input runs.
 */
export interface Watch {
  life(): void;
  input(input: Uint8Array): void;
}

const unwatched: Watch = { life: () => undefined, input: () => undefined };

/** The reasons of this thread's unhandled promise rejections since the last check. */
const rejections: unknown[] = [];
let listening = false;

export function catchUnhandledRejections(): void {
  if (listening) return;
  listening = true;
  process.on('unhandledRejection', (reason) => void rejections.push(reason));
}

export class Runner {
  readonly target: Target;
  readonly #watch: Watch;

  constructor(target: Target, watch: Watch = unwatched) {
    this.target = target;
    this.#watch = watch;
  }

  /** Resets the target and runs the inputs. Returns the first failure, or null if there is none. */
  async run(inputs: readonly Uint8Array[]): Promise<Failure | null> {
    const failure = await this.#runAll(inputs);
    await nextTurn();
    if (rejections.splice(0).length === 0) return failure;
    return (await this.#findRejection(inputs)) ?? failure;
  }

  async #runAll(inputs: readonly Uint8Array[]): Promise<Failure | null> {
    const { target } = this;
    for (let index = 0; index < inputs.length; index += 1) {
      const sinceReset = index % target.inputsPerLife;
      if (sinceReset === 0) this.#reset();
      const input = inputs[index] as Uint8Array;
      this.#watch.input(input);
      try {
        const pending = target.run(input);
        if (pending !== undefined) await pending;
      } catch (error) {
        return { error, inputs: inputs.slice(index - sinceReset, index + 1) };
      }
    }
    return null;
  }

  #reset(): void {
    this.#watch.life();
    this.target.reset();
  }

  async #findRejection(inputs: readonly Uint8Array[]): Promise<Failure | null> {
    const { inputsPerLife } = this.target;
    for (let from = 0; from < inputs.length; from += inputsPerLife) {
      const life = inputs.slice(from, from + inputsPerLife);
      this.#reset();
      for (const [index, input] of life.entries()) {
        await Promise.resolve(this.target.run(input)).catch(() => undefined);
        await nextTurn();
        const [error] = rejections.splice(0);
        if (error !== undefined) return { error, inputs: life.slice(0, index + 1) };
      }
    }
    return null;
  }
}
