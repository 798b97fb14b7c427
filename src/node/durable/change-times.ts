/**
 * Records when a partition's keys changed, by log position and with the resolution of one timer tick. The lag of a
 * stored copy can then be computed from its log position alone (S20).
 */

/** When there are more samples than this, adjacent samples in the older half are merged. */
const SAMPLES_MAX = 256;

interface Sample {
  /**
   * The last log position that this sample covers. The changes since the previous sample happened at `atMs` or later.
   */
  readonly position: number;
  readonly atMs: number;
}

export class ChangeTimes {
  #samples: Sample[] = [];
  #position = 0;
  #recordedAtMs: number;

  constructor(nowMs: number) {
    this.#recordedAtMs = nowMs;
  }

  /** Records the log position of the partition's latest change. Must be called on every tick. */
  record(lastChange: number, nowMs: number): void {
    if (lastChange > this.#position) this.#samples.push({ position: lastChange, atMs: this.#recordedAtMs });
    this.#position = lastChange;
    this.#recordedAtMs = nowMs;
    if (this.#samples.length <= SAMPLES_MAX) return;
    this.#samples = this.#samples.flatMap((sample, index, all) => {
      if (index >= SAMPLES_MAX / 2) return [sample];
      return index % 2 === 0 ? [] : [{ position: sample.position, atMs: (all[index - 1] as Sample).atMs }];
    });
  }

  /** Replaces all samples with one, which dates the changes up to the log position `lastChange` to `atMs`. */
  restart(lastChange: number, atMs: number): void {
    this.#samples = lastChange === 0 ? [] : [{ position: lastChange, atMs }];
    this.#position = lastChange;
  }

  /** Returns the age of the oldest change after the log position `position`, or 0 if there is no such change. */
  ageMs(position: number, nowMs: number): number {
    for (const sample of this.#samples) if (sample.position > position) return nowMs - sample.atMs;
    return 0;
  }

  /**
   * Discards the samples up to `position`. The newest sample is always retained, so that a stored copy that turns out
   * to be lost still shows a lag.
   */
  forget(position: number): void {
    while (this.#samples.length > 1 && (this.#samples[0] as Sample).position <= position) this.#samples.shift();
  }
}
