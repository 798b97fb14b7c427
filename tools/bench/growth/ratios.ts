/**
 * The growth benchmark measures CPU time and memory at a typical input size and at ten times that size. This module
 * computes the ratio of the two costs, checks that it is at most `RATIO_MAX`, and formats it as a table cell.
 */
import { digits, exceeds } from '../../figures.ts';

export const FACTOR = 10;
export const RATIO_MAX = 15;

/** A measurement at the typical input size, and one at `FACTOR` times that size. */
export type Pair = readonly [usual: number, large: number];

export interface Costs {
  readonly cpuMs: Pair;
  readonly kibibytes: Pair;
}

/** Costs below these thresholds are indistinguishable from noise. */
export const RESOLUTION: Readonly<Record<keyof Costs, number>> = { cpuMs: 0.2, kibibytes: 64 };

/**
 * Returns the factor by which a cost grew from the typical to the large input. A typical cost below the noise threshold
 * `resolution` counts as that threshold. Returns null if both costs are below it.
 */
export function ratioOf([usual, large]: Pair, resolution: number): number | null {
  return large < resolution && usual < resolution ? null : Math.max(large, 0) / Math.max(usual, resolution);
}

export function growsTooFast({ cpuMs, kibibytes }: Costs): boolean {
  const ratios = [ratioOf(cpuMs, RESOLUTION.cpuMs), ratioOf(kibibytes, RESOLUTION.kibibytes)];
  return ratios.some((ratio) => ratio !== null && exceeds(ratio, RATIO_MAX));
}

/** Formats the costs at both input sizes and their ratio as a table cell, such as `1.20 → 13.1 (10.9×)`. */
export function cellOf(pair: Pair, resolution: number): string {
  const ratio = ratioOf(pair, resolution);
  const [usual, large] = pair.map((figure) => (figure < resolution ? `<${resolution}` : digits(figure)));
  return ratio === null ? `${large}` : `${usual} → ${large} (${ratio.toFixed(1)}×)`;
}
