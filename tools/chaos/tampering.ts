/**
 * Simulates a man in the middle that duplicates, drops, reorders, delays, replays or misroutes frames between nodes.
 * Client connections are not modified.
 */
import { Prng } from '../../src/base/prng.ts';

export const tamperings = ['duplicate', 'drop', 'swap', 'delay', 'replay', 'cross'] as const;
export type Tampering = (typeof tamperings)[number];

const HEADER_BYTES = 12;
/** The number of recent frames that are retained for replays. */
const RECORDED_MAX = 200;
/** The opcodes of the replication frames. Only these are tampered with, so that nodes can still authenticate. */
const replicated = ['APND', 'ACKN', 'BEAT'];
/** The percentage of frames that each kind of tampering affects. Delays apply to all frames. */
const CHANCE: Readonly<Record<Tampering, number>> = {
  duplicate: 30,
  drop: 5,
  swap: 30,
  delay: 100,
  replay: 20,
  cross: 20,
};

/** Tampers with frames. All connections share one instance, so that a frame can be replayed on another connection. */
export class Tamperer {
  mode: Tampering | null = null;
  /** The number of frames that were tampered with. */
  tampered = 0;
  readonly #random: Prng = new Prng(1);
  readonly #ofAll: Buffer[] = [];

  /** Creates the function that transforms the chunks in one direction of one connection. */
  direction(): (chunk: Buffer) => Buffer {
    const own: Buffer[] = [];
    let rest: Buffer = Buffer.alloc(0);
    let swapped: Buffer[] = [];
    return (chunk) => {
      rest = Buffer.concat([rest, chunk]);
      const passed: Buffer[] = [];
      while (rest.length >= HEADER_BYTES && rest.length >= 4 + rest.readUInt32BE(0)) {
        const frame = rest.subarray(0, 4 + rest.readUInt32BE(0));
        rest = rest.subarray(frame.length);
        const late = swapped;
        swapped = [];
        const frames = replicated.includes(frame.toString('latin1', 4, 8)) ? this.#changed(frame, own) : [frame];
        if (frames === null) swapped = [frame];
        passed.push(...(frames ?? []), ...late);
      }
      return Buffer.concat(passed);
    };
  }

  /** Returns the frames to forward in place of `frame`, or null to send it after the next frame. */
  #changed(frame: Buffer, own: Buffer[]): readonly Buffer[] | null {
    for (const list of [own, this.#ofAll]) {
      list.push(Buffer.from(frame));
      if (list.length > RECORDED_MAX) list.shift();
    }
    if (this.mode === null || this.#random.below(100) >= CHANCE[this.mode]) return [frame];
    this.tampered += 1;
    const oneOf = (list: readonly Buffer[]): Buffer => list[this.#random.below(list.length)] as Buffer;
    switch (this.mode) {
      case 'duplicate':
        return [frame, frame];
      case 'drop':
        return [];
      case 'swap':
        return null;
      case 'delay':
        return [frame];
      case 'replay':
        return [frame, oneOf(own)];
      case 'cross':
        return [oneOf(this.#ofAll), frame];
    }
  }
}
