/**
 * Samples ranks from 1 to n from a Zipf distribution, in which rank k has a probability proportional to 1 / k^exponent.
 * It uses rejection-inversion (W. Hörmann and G. Derflinger, "Rejection-inversion to generate variates from monotone
 * discrete distributions", ACM TOMACS 6, 1996), which needs no table and fewer than 1.1 attempts per sample on average.
 *
 * With h(x) = x^-exponent and its integral H, a point is drawn by inverting H and rounded to a rank. The few points
 * that fall outside that rank's share of the area are rejected and drawn again.
 */
import type { Prng } from '../../src/base/prng.ts';

/** Below this magnitude, a Taylor series is more accurate than dividing log1p(x) or expm1(x) by x. */
const SERIES_BELOW = 1e-8;

/** Picks random key indexes from a distribution. */
export interface Picker {
  /** Returns an integer from 0 to count − 1. */
  pick(random: Prng): number;
}

/** Returns a picker with a Zipf distribution, or with a uniform one if the exponent is 0. */
export function pickerOf(count: number, exponent: number): Picker {
  if (exponent === 0) return { pick: (random) => random.below(count) };
  return new ZipfPicker(count, exponent);
}

/** Picks indexes from a Zipf distribution, in which index 0 is the most frequent. */
class ZipfPicker implements Picker {
  readonly #count: number;
  readonly #exponent: number;
  readonly #integralFirst: number;
  readonly #integralLast: number;
  /**
   * `pick` draws a real number and rounds it to an integer. If rounding adds no more than this amount, the sample is
   * certain to be valid, so `pick` skips the slower exact check.
   */
  readonly #shortcut: number;

  constructor(count: number, exponent: number) {
    this.#count = count;
    this.#exponent = exponent;
    this.#integralFirst = this.#integral(1.5) - 1;
    this.#integralLast = this.#integral(count + 0.5);
    this.#shortcut = 2 - this.#integralInverse(this.#integral(2.5) - this.#density(2));
  }

  pick(random: Prng): number {
    for (;;) {
      const area = this.#integralLast + random.float() * (this.#integralFirst - this.#integralLast);
      const x = this.#integralInverse(area);
      const rank = Math.min(this.#count, Math.max(1, Math.floor(x + 0.5)));
      if (rank - x <= this.#shortcut || area >= this.#integral(rank + 0.5) - this.#density(rank)) return rank - 1;
    }
  }

  #density(x: number): number {
    return Math.exp(-this.#exponent * Math.log(x));
  }

  /**
   * Returns the integral of t^-exponent from 1 to x: (x^(1 − exponent) − 1) / (1 − exponent), or ln x for exponent 1.
   */
  #integral(x: number): number {
    const log = Math.log(x);
    return expm1OverX((1 - this.#exponent) * log) * log;
  }

  #integralInverse(area: number): number {
    // Rounding errors can give a value below −1, for which log1p is undefined.
    const t = Math.max(-1, area * (1 - this.#exponent));
    return Math.exp(log1pOverX(t) * area);
  }
}

function log1pOverX(x: number): number {
  if (Math.abs(x) > SERIES_BELOW) return Math.log1p(x) / x;
  return 1 - x / 2;
}

function expm1OverX(x: number): number {
  if (Math.abs(x) > SERIES_BELOW) return Math.expm1(x) / x;
  return 1 + x / 2;
}
