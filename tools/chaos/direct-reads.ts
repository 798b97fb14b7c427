/**
 * Detects stale reads by querying one node directly, whether or not it is the primary. The values of the test keys only
 * increase, so a read is stale if it returns less than the value that was acknowledged before the read was sent.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { KeyvalError } from '../../src/errors.ts';
import type { Client } from '../../src/index.ts';
import { ReadsFlag } from '../../src/protocol/client-codec.ts';
import { HelloFlag } from '../../src/protocol/hello-codec.ts';
import { bytes16, frame, hello, u8, u32 } from '../../test/helpers/bodies.ts';
import { exceeds } from '../figures.ts';
import { codeIn, describeReply, type ReceivedFrame, Wire } from '../hostile/wire.ts';
import { type RunningLoops, startLoops } from '../load.ts';

/** In the reply to a get, the value starts at byte `VALUE_AT`. The first byte is `HAS_VALUE` if there is a value. */
const VALUE_AT = 15;
const HAS_VALUE = 1;
const TIME_LEFT_MS = 10_000;
const READ_EVERY_MS = 5;
const WRITE_EVERY_MS = 10;

/** The consistency modes in which the keys are read. */
export const readModes = ['strict', 'lease'] as const;
export type ReadMode = (typeof readModes)[number];

/** Writes increasing numbers to a set of keys, and records the last acknowledged value of each. */
export class CountingWrites {
  readonly keys: readonly string[];
  readonly acknowledged: Map<string, number> = new Map();
  readonly #client: Client;

  constructor(client: Client, keys: readonly string[]) {
    this.#client = client;
    this.keys = keys;
  }

  start(): RunningLoops {
    const sent = this.keys.map((key) => this.acknowledged.get(key) ?? 0);
    return startLoops(this.keys.length, async (_, loop) => {
      const [key, value] = [this.keys[loop] as string, (sent[loop] as number) + 1];
      sent[loop] = value;
      try {
        await this.#client.put(key, `${value}`);
        this.acknowledged.set(key, value);
      } catch (error) {
        if (!(error instanceof KeyvalError)) throw error;
      }
      await delay(WRITE_EVERY_MS);
    });
  }
}

/** One read and its result. */
export interface Read {
  readonly key: string;
  readonly mode: ReadMode;
  /** The last value whose write had been acknowledged when this read was sent. A lower result is a stale read. */
  readonly least: number;
  /** Whether the read was sent while the node was paused. */
  readonly isAcrossPause: boolean;
  /** The value that was returned, the code of any other reply, or null if there was no reply. */
  answer: number | string | null;
}

/** Returns true if the result is below the acknowledged value, or is not a number. */
export function isStale({ answer, least }: Read): boolean {
  return typeof answer === 'number' && exceeds(least, answer);
}

/** Returns the modes in which no read returned an acknowledged write, so that none could have been stale. */
export function findUntestedModes(reads: readonly Read[]): ReadMode[] {
  const tested = reads.filter(({ answer, least }) => typeof answer === 'number' && least > 0);
  return readModes.filter((mode) => !tested.some((read) => read.mode === mode));
}

/** Repeatedly reads the test keys over one connection to one node, and records the results to detect stale reads. */
export class DirectReader {
  readonly reads: Read[] = [];
  /** The stale-reads scenario sets this while it has paused the node with SIGSTOP. */
  isPaused = false;
  readonly #wire: Wire;
  readonly #writes: CountingWrites;
  readonly #keys: readonly string[];
  readonly #timer: NodeJS.Timeout;

  /**
   * Connects directly to a node, bypassing its proxy. With `routes`, the node redirects (MOVD) requests for keys that
   * it does not own, instead of forwarding them.
   */
  static async open(
    listen: string,
    writes: CountingWrites,
    keys: readonly string[],
    routes: boolean,
  ): Promise<DirectReader> {
    const wire = await Wire.connect(listen, { caFile: process.env.KEYVAL_TLS_CA });
    const reply = await wire.request('HELO', 0, hello({ flags: routes ? HelloFlag.routes : 0, name: 'chaos reads' }));
    if (reply?.opcode !== 'WLCM') throw new Error(`${listen} does not let the tool in: ${describeReply(reply)}`);
    return new DirectReader(wire, writes, keys);
  }

  private constructor(wire: Wire, writes: CountingWrites, keys: readonly string[]) {
    this.#wire = wire;
    this.#writes = writes;
    this.#keys = keys;
    wire.onFrame = (reply): void => this.#answered(reply);
    this.#timer = setInterval(() => this.#ask(), READ_EVERY_MS);
  }

  /** Sends the next read, cycling through the keys and modes. The message ID is the read's index in `reads`. */
  #ask(): void {
    const id = this.reads.length;
    const key = this.#keys[Math.floor(id / readModes.length) % this.#keys.length] as string;
    const mode = readModes[id % readModes.length] as ReadMode;
    const least = this.#writes.acknowledged.get(key) ?? 0;
    this.reads.push({ key, mode, least, isAcrossPause: this.isPaused, answer: null });
    const body = Buffer.concat([u32(TIME_LEFT_MS), u8(ReadsFlag[mode]), bytes16(Buffer.from(key))]);
    this.#wire.send(frame('GETK', id, body));
  }

  #answered(reply: ReceivedFrame): void {
    const read = this.reads[reply.messageId];
    if (read === undefined) return;
    const hasValue = reply.body[0] === HAS_VALUE;
    const value = hasValue ? Number(reply.body.toString('latin1', VALUE_AT)) : 0;
    read.answer = reply.opcode === 'GOTK' ? value : codeIn(reply);
  }

  close(): void {
    clearInterval(this.#timer);
    this.#wire.destroy();
  }
}
