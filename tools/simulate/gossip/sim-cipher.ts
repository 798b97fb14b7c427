/**
 * An insecure replacement for AES-GCM in the simulator. Its output has the same length and also depends on the key, the
 * counter and the data. Reusing a nonce fails the run (V4).
 */
import { hashBytes, readI32, writeU32 } from '../../../src/base/bytes.ts';
import { absorb, finish } from '../../../src/base/mix.ts';
import type { Cipher } from '../../../src/gossip/core/ports.ts';
import type { World } from '../../../src/testing/world/world.ts';

const TAG_BYTES = 16;

export class SimCipher implements Cipher {
  readonly #world: World;
  /** The last counter that was used with each key. A key is identified by its first 52 bits. */
  readonly #lastCounters: Map<number, number> = new Map();

  constructor(world: World) {
    this.#world = world;
  }

  seal(key: Uint8Array, counter: number, plain: Uint8Array): Uint8Array {
    const name = readI32(key, 0) * 2 ** 20 + (readI32(key, 4) >>> 12);
    const last = this.#lastCounters.get(name) ?? -1;
    if (counter <= last) this.#world.fail('V4 nonce', `a key sealed with counter ${counter} after ${last}`);
    this.#lastCounters.set(name, counter);
    const seed = hashBytes(key, 0, key.length, counter);
    const sealed = masked(plain, plain.length + TAG_BYTES, seed);
    const tag = hashBytes(plain, 0, plain.length, seed);
    for (let at = 0; at < TAG_BYTES; at += 4) writeU32(sealed, plain.length + at, absorb(tag, at));
    return sealed;
  }

  open(key: Uint8Array, counter: number, sealed: Uint8Array): Uint8Array | null {
    if (sealed.length < TAG_BYTES) return null;
    const seed = hashBytes(key, 0, key.length, counter);
    const plain = masked(sealed, sealed.length - TAG_BYTES, seed);
    const tag = hashBytes(plain, 0, plain.length, seed);
    for (let at = 0; at < TAG_BYTES; at += 4) {
      if (readI32(sealed, plain.length + at) !== (absorb(tag, at) | 0)) return null;
    }
    return plain;
  }
}

function masked(bytes: Uint8Array, length: number, seed: number): Uint8Array {
  const out = new Uint8Array(length);
  const mask = finish(seed) | 0x80;
  for (let at = Math.min(length, bytes.length) - 1; at >= 0; at -= 1) out[at] = (bytes[at] as number) ^ mask;
  return out;
}
