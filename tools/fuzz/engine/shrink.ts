/** Minimizes a sequence of fuzz inputs while it still reproduces a failure or reaches the same code. */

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
  for (let index = 0; index < best.length && tries > 0; index += 1) {
    best = await shrinkOne(best, index, attempt, () => tries > 0);
  }
  return best;
}

async function shrinkOne(
  inputs: readonly Uint8Array[],
  index: number,
  attempt: (candidate: readonly Uint8Array[]) => Promise<boolean>,
  mayTry: () => boolean,
): Promise<readonly Uint8Array[]> {
  let best = inputs;
  for (let chunk = (best[index] as Uint8Array).length >> 1; chunk >= 1 && mayTry(); chunk >>= 1) {
    for (let at = 0; at < (best[index] as Uint8Array).length && mayTry(); ) {
      const shorter = without(best[index] as Uint8Array, at, chunk);
      const candidate = best.map((input, other) => (other === index ? shorter : input));
      if (await attempt(candidate)) best = candidate;
      else at += chunk;
    }
  }
  return best;
}

function without(input: Uint8Array, at: number, count: number): Uint8Array {
  const rest = new Uint8Array(Math.max(0, input.length - Math.min(count, input.length - at)));
  rest.set(input.subarray(0, at));
  rest.set(input.subarray(at + count), at);
  return rest;
}
