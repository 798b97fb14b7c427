/**
 * Fuzzes one target. Reading the coverage takes milliseconds, so mutated inputs run in batches and coverage is read
 * once per batch. If a batch reaches new code, bisection finds the first input responsible, replaying the earlier
 * inputs to restore the target's state. That input is added to the corpus for further mutation. Batches stay small
 * while they find new code, and grow afterwards.
 */
import type { Prng } from '../../../src/base/prng.ts';
import type { Target } from '../target.ts';
import { Coverage } from './coverage.ts';
import { describeError, type Finding, signatureOf } from './finding.ts';
import { Mutator } from './mutator.ts';
import { type Failure, Runner, type Watch } from './runner.ts';
import { shrink } from './shrink.ts';
import type { ScriptCoverage, Tracer } from './tracer.ts';
import { WORDS } from './words.ts';

const BATCH_MIN = 200;
const BATCH_MAX = 8192;
/** The desired running time of one batch of fuzz inputs. The batch size is adjusted to stay within it. */
const BATCH_MS = 200;
const BATCH_BYTES_MAX: number = 4 * 1024 * 1024;
/** The maximum share of the fuzzing time that is spent on finding out which input of a batch reached new code. */
const SEARCH_SHARE_MAX = 0.4;
/** The time limit for finding out which inputs of a batch reached new code. Later batches can find the rest. */
const SEARCH_MS_MAX = 500;
const CORPUS_MAX = 4000;
const SHRINK_TRIES = 8;
const FINDING_TRIES = 2000;
/** An input is minimized before it is added to the corpus only if it has at least this many bytes. */
const SHRINK_FROM_BYTES = 160;

export interface CampaignOptions {
  readonly target: Target;
  readonly tracer: Tracer;
  readonly prng: Prng;
  readonly seed: number;
  readonly watch?: Watch;
  /** Called with each input that has reached new code. */
  readonly kept?: (input: Uint8Array) => void;
  readonly found: (finding: Finding) => void;
}

export class Campaign {
  readonly target: Target;
  readonly coverage: Coverage = new Coverage();
  readonly corpus: Uint8Array[] = [];
  /** The number of fuzz inputs that have run, not counting reruns that locate new coverage or minimize an input. */
  tried = 0;
  ranMs = 0;
  #searchedMs = 0;
  readonly #options: CampaignOptions;
  readonly #runner: Runner;
  readonly #mutator: Mutator;
  readonly #known: Set<string> = new Set();
  #batch: number = BATCH_MIN;
  /** True if code has run since the coverage was last read. */
  #hasUnreadCoverage = true;
  #memory: Uint8Array = new Uint8Array(0);

  constructor(options: CampaignOptions) {
    const { target, prng, watch } = options;
    this.#options = options;
    this.target = target;
    this.#runner = new Runner(target, watch);
    const { inputBytesMax, framesFrom } = target;
    const words = [...WORDS, ...target.words];
    this.#mutator = new Mutator({ prng, inputBytesMax, framesFrom, words });
  }

  /**
   * Runs the initial inputs and adds them to the corpus. `loaded` is the coverage recorded while the modules were
   * imported. It lists their functions, so that functions that never run count as uncovered.
   */
  async begin(inputs: readonly Uint8Array[], loaded: readonly ScriptCoverage[] = []): Promise<void> {
    const { files } = this.target;
    this.coverage.add(loaded.filter(({ path }) => files.some((prefix) => path.startsWith(prefix))));
    const fitting = inputs.filter((input) => input.length <= this.target.inputBytesMax);
    this.corpus.push(...(fitting.length === 0 ? [new Uint8Array(1)] : fitting));
    this.#options.tracer.take([]); // Discard the coverage that other fuzz targets have produced so far.
    await this.#tryAll(this.corpus);
    this.coverage.add(this.#take());
  }

  /** Records that other fuzz targets have run in the meantime, so that their coverage is not credited to this one. */
  enter(): void {
    this.#hasUnreadCoverage = true;
  }

  /** Runs one batch of mutated inputs. */
  async step(): Promise<void> {
    const from = performance.now();
    if (this.#hasUnreadCoverage) this.#take();
    const mutants = this.#mutants();
    await this.#tryAll(mutants);
    const tookMs = performance.now() - from;
    const taken = this.#take();
    const isNew = this.#maySearch && this.coverage.hasNewCode(taken);
    if (isNew) {
      const searchFrom = performance.now();
      await this.#findNewInputs(mutants, taken);
      this.#searchedMs += performance.now() - searchFrom;
    }
    const possible = Math.min(BATCH_MAX, (mutants.length * BATCH_MS) / Math.max(1, tookMs));
    const wanted = isNew ? this.#batch / 2 : this.#batch * 1.5;
    this.#batch = Math.round(Math.max(BATCH_MIN, Math.min(possible, wanted)));
    this.ranMs += performance.now() - from;
  }

  #take(): ScriptCoverage[] {
    this.#hasUnreadCoverage = false;
    return this.#options.tracer.take(this.target.files);
  }

  /** Discards the coverage that V8 has collected so far, and then runs `inputs`. Returns the first failure, or null. */
  async #run(inputs: readonly Uint8Array[]): Promise<Failure | null> {
    if (this.#hasUnreadCoverage) this.#take();
    return this.#runOn(inputs);
  }

  #runOn(inputs: readonly Uint8Array[]): Promise<Failure | null> {
    this.#hasUnreadCoverage = true;
    return this.#runner.run(inputs);
  }

  #mutants(): Uint8Array[] {
    const { prng } = this.#options;
    const { inputBytesMax } = this.target;
    if (this.#memory.length === 0) this.#memory = new Uint8Array(BATCH_BYTES_MAX);
    const mutants: Uint8Array[] = [];
    for (let at = 0; mutants.length < this.#batch && at + inputBytesMax <= this.#memory.length; ) {
      const length = this.#mutator.mutate(this.#pick(prng), this.#pick(prng), this.#memory, at);
      mutants.push(this.#memory.subarray(at, at + length));
      at += length;
    }
    return mutants;
  }

  /** Returns a random input of the corpus. Half of the picks are among the 32 newest. */
  #pick(prng: Prng): Uint8Array {
    const { length } = this.corpus;
    const from = prng.u32() % 2 === 0 ? Math.max(0, length - 32) : 0;
    return this.corpus[from + (prng.u32() % (length - from))] as Uint8Array;
  }

  async #tryAll(inputs: readonly Uint8Array[]): Promise<void> {
    let rest = inputs;
    while (rest.length > 0) {
      const failure = await this.#runOn(rest);
      if (failure === null) {
        this.tried += rest.length;
        return;
      }
      const culprit = rest.indexOf(failure.inputs.at(-1) as Uint8Array);
      await this.#onFailure(failure);
      this.tried += culprit + 1;
      rest = rest.slice(culprit + 1);
    }
  }

  // ---- finding the inputs that reached new code

  /**
   * Coverage is measured for a batch of inputs, so finding the input that reached new code takes extra runs. Returns
   * true while those runs have used no more than `SEARCH_SHARE_MAX` of the fuzzing time.
   */
  get #maySearch(): boolean {
    return this.#searchedMs <= this.ranMs * SEARCH_SHARE_MAX;
  }

  /** Finds the inputs that reached the new code in the coverage snapshot `taken`, and adds them to the corpus. */
  async #findNewInputs(inputs: readonly Uint8Array[], taken: readonly ScriptCoverage[]): Promise<void> {
    const until = performance.now() + SEARCH_MS_MAX;
    for (let from = 0; from < inputs.length && this.coverage.hasNewCode(taken); ) {
      if (performance.now() > until) return;
      const index = await this.#firstNewInput(inputs, from);
      const life = inputs.slice(this.#lifeFrom(index, from), index + 1);
      if (await this.#reachesNewCode(life)) await this.#addToCorpus(life);
      from = index + 1;
    }
    this.coverage.add(taken);
  }

  /** Returns the index of the first input at or after `from` that reaches new code, by bisection. */
  async #firstNewInput(inputs: readonly Uint8Array[], from: number): Promise<number> {
    let without = from;
    let within = inputs.length;
    while (within - without > 1) {
      const middle = (without + within) >> 1;
      if (await this.#reachesNewCode(inputs.slice(this.#lifeFrom(without, without), middle))) within = middle;
      else without = middle;
    }
    return within - 1;
  }

  /**
   * Fuzz inputs run in batches, and an input may depend on the state that earlier ones left in the fuzz target. Returns
   * the index at which a rerun must start to reproduce input `index`, which is the first input after the target's last
   * reset. If the target retains no state between inputs, returns the argument `stateless` instead.
   */
  #lifeFrom(index: number, stateless: number): number {
    const { inputsPerLife } = this.target;
    return inputsPerLife >= BATCH_MAX ? stateless : index - (index % inputsPerLife);
  }

  async #reachesNewCode(inputs: readonly Uint8Array[]): Promise<boolean> {
    await this.#run(inputs);
    return this.coverage.hasNewCode(this.#take());
  }

  /**
   * Adds an input that has reached new code to the corpus. `life` has all inputs since the fuzz target's last reset,
   * and the one to add is the last. That input is minimized first if it reaches the new code without the earlier
   * inputs.
   */
  async #addToCorpus(life: readonly Uint8Array[]): Promise<void> {
    let input = (life.at(-1) as Uint8Array).slice();
    const alone = life.length === 1 || (await this.#reachesNewCode([input]));
    if (alone && input.length >= SHRINK_FROM_BYTES) {
      const [smaller] = await shrink([input], (inputs) => this.#reachesNewCode(inputs), SHRINK_TRIES);
      if (smaller !== undefined) input = smaller.slice();
    }
    await this.#run(alone ? [input] : life);
    this.coverage.add(this.#take());
    if (this.corpus.length >= CORPUS_MAX) this.corpus.shift();
    this.corpus.push(input);
    this.#options.kept?.(input);
  }

  // ---- minimizing and reporting failures

  async #onFailure({ error, inputs }: Failure): Promise<void> {
    const signature = signatureOf(error);
    if (this.#known.has(signature)) return;
    this.#known.add(signature);
    const reproduces = async (candidate: readonly Uint8Array[]): Promise<boolean> => {
      const failure = await this.#run(candidate);
      return failure !== null && signatureOf(failure.error) === signature;
    };
    const copies = inputs.map((input) => input.slice());
    const smallest = (await reproduces(copies)) ? await shrink(copies, reproduces, FINDING_TRIES) : copies;
    const { message, stack } = describeError(error);
    const { seed, found } = this.#options;
    found({ target: this.target.name, kind: 'exception', message, stack, seed, inputs: smallest });
  }

  /** Returns a subset of the corpus with the same coverage, preferring short inputs. */
  async distil(): Promise<Uint8Array[]> {
    const reached = new Coverage();
    const needed: Uint8Array[] = [];
    for (const input of [...this.corpus].sort((a, b) => a.length - b.length)) {
      await this.#run([input]);
      if (reached.add(this.#take())) needed.push(input);
    }
    return needed;
  }
}
