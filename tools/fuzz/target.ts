/** The interface of a fuzz target, which provides seed inputs, runs one input and resets its state. */

export interface Target {
  readonly name: string;
  /** The offset of the first frame in an input, or null if the inputs do not consist of frames. */
  readonly framesFrom: number | null;
  readonly inputBytesMax: number;
  /** The maximum number of consecutive inputs that run against the same state before the fuzzer calls `reset`. */
  readonly inputsPerLife: number;
  /** The examples that the fuzzer edits. They must reach the target's deep code, because nothing guides the edits. */
  readonly seeds: readonly Uint8Array[];
  /** Byte strings that the fuzzer inserts for this target, in addition to the common dictionary. */
  readonly words: readonly Uint8Array[];
  /** Restores the target's initial state. */
  reset(): void;
  /** Runs one input. An exception or a rejected promise is a finding. */
  run(input: Uint8Array): Promise<void> | undefined;
}

/** The defaults for a target that retains no state between inputs and whose inputs are not frames. */
export const STATELESS: Omit<Target, 'name' | 'seeds' | 'run'> = {
  framesFrom: null,
  inputBytesMax: 1024,
  inputsPerLife: 100,
  words: [],
  reset: () => undefined,
};

/** The error that a fuzz target throws when the code under test violates an invariant. */
export class BrokenRule extends Error {
  override readonly name = 'BrokenRule';
}

/** Asserts an invariant, which `rule` describes. @throws BrokenRule if `condition` is false */
export function mustHold(condition: boolean, rule: string): asserts condition {
  if (!condition) throw new BrokenRule(rule);
}
