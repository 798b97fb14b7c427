/** Minimizes a sequence of fuzz inputs while it still reproduces a failure or reaches the same code. */

import { concatBytes } from '../../../src/base/bytes.ts';

export type Reproduces = (inputs: readonly Uint8Array[]) => Promise<boolean>;

/**
 * Removes inputs, and then bytes of the remaining ones, while `reproduces` stays true. Makes at most `triesMax`
 * attempts.
 */
export async function shrink(
  inputs: readonly Uint8Array[],
  reproduces: Reproduces,
  triesMax: number,
): Promise<readonly Uint8Array[]> {
  let tries = triesMax;
  const attempt = async (candidate: readonly Uint8Array[]): Promise<boolean> => {
    tries -= 1;
    return tries >= 0 && (await reproduces(candidate));
  };
  let best = inputs;
  const last = inputs.slice(-1);
  if (inputs.length > 1 && (await attempt(last))) best = last;
  for (let at = best.length - 2; at >= 0 && tries > 0; at -= 1) {
    const fewer = best.filter((_, index) => index !== at);
    if (await attempt(fewer)) best = fewer;
  }
  for (const index of best.keys()) {
    let input = best[index] as Uint8Array;
    for (let chunk = input.length >> 1; chunk >= 1; chunk >>= 1) {
      for (let at = 0; at < input.length && tries > 0; ) {
        const shorter = concatBytes(input.subarray(0, at), input.subarray(at + chunk));
        if (await attempt(best.with(index, shorter))) input = shorter;
        else at += chunk;
      }
    }
    best = best.with(index, input);
  }
  return best;
}
