/** When the keys of a partition changed, to the tick: so the age of what a copy lacks is known from its position alone (S20). */

/** Beyond so many, neighbours among the older ones are merged. */
const SAMPLES_MAX = 256;

interface Sample {
  /** Changes up to this position came at `atMs` or later. */
  readonly position: number;
  readonly atMs: number;
}

export class ChangeTimes {
  #samples: Sample[] = [];
  #position = 0;
  #lookedMs: number;

  constructor(nowMs: number) {
    this.#lookedMs = nowMs;
  }

  /** To be called every tick. */
  look(lastChange: number, nowMs: number): void {
    if (lastChange > this.#position) this.#samples.push({ position: lastChange, atMs: this.#lookedMs });
    this.#position = lastChange;
    this.#lookedMs = nowMs;
    if (this.#samples.length <= SAMPLES_MAX) return;
    this.#samples = this.#samples.flatMap((sample, index, all) => {
      if (index >= SAMPLES_MAX / 2) return [sample];
      return index % 2 === 0 ? [] : [{ position: sample.position, atMs: (all[index - 1] as Sample).atMs }];
    });
  }

  /** Of the oldest change after `position`; 0: there is none. */
  ageMs(position: number, nowMs: number): number {
    for (const sample of this.#samples) if (sample.position > position) return nowMs - sample.atMs;
    return 0;
  }

  /** The newest stays: a copy that turns out to be lost is late by that one at least. */
  forget(position: number): void {
    while (this.#samples.length > 1 && (this.#samples[0] as Sample).position <= position) this.#samples.shift();
  }
}
