/**
 * Shared memory that lets the supervisor inspect a fuzzing thread even when that thread hangs. It holds the number of
 * inputs started, the current target, and the inputs since the target was last reset.
 *
 *     started i32 | target i32 | bytes i32 || length u32 | input | length u32 | input | …
 */
import type { Watch } from './runner.ts';

const WORDS = 3;
const HEAD_BYTES: number = WORDS * 4;
const STARTED = 0;
const TARGET = 1;
const BYTES = 2;
const INPUTS_BYTES: number = 2 * 1024 * 1024;

export class SharedMemory implements Watch {
  readonly buffer: SharedArrayBuffer;
  readonly #words: Int32Array;
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  #used = 0;

  constructor(buffer: SharedArrayBuffer = new SharedArrayBuffer(HEAD_BYTES + INPUTS_BYTES)) {
    this.buffer = buffer;
    this.#words = new Int32Array(buffer, 0, WORDS);
    this.#bytes = new Uint8Array(buffer, HEAD_BYTES);
    this.#view = new DataView(buffer, HEAD_BYTES);
  }

  // ---- methods with which the fuzzing thread records its progress

  target(index: number): void {
    Atomics.store(this.#words, TARGET, index);
    this.life();
  }

  life(): void {
    this.#used = 0;
    Atomics.store(this.#words, BYTES, 0);
  }

  /** Records an input. If the buffer is full, the earlier inputs are dropped. */
  input(input: Uint8Array): void {
    if (this.#used + 4 + input.length > INPUTS_BYTES) this.#used = 0;
    this.#view.setUint32(this.#used, input.length);
    this.#bytes.set(input, this.#used + 4);
    this.#used += 4 + input.length;
    Atomics.store(this.#words, BYTES, this.#used);
    Atomics.add(this.#words, STARTED, 1);
  }

  // ---- methods with which the supervising thread reads the fuzzing thread's progress

  get started(): number {
    return Atomics.load(this.#words, STARTED);
  }

  get targetIndex(): number {
    return Atomics.load(this.#words, TARGET);
  }

  /** Returns the last `inputsMax` inputs since the target's last reset. */
  inputs(inputsMax: number): Uint8Array[] {
    const inputs: Uint8Array[] = [];
    const end = Atomics.load(this.#words, BYTES);
    for (let at = 0; at < end; ) {
      const length = this.#view.getUint32(at);
      inputs.push(this.#bytes.slice(at + 4, at + 4 + length));
      at += 4 + length;
    }
    return inputs.slice(-inputsMax);
  }
}
