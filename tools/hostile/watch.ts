/**
 * A liveness probe that polls a node's status on a dedicated connection during attacks, and records timeouts and
 * disconnects.
 */
import { patience, pause } from './attack.ts';
import { Wire } from './wire.ts';

const EVERY_MS = 250;

export class Watch {
  /** The memory that the node reports for its keys, logs and sessions. */
  storedBytes = 0;
  #complaints: string[] = [];
  readonly #address: string;
  readonly #caFile: string | undefined;
  readonly #done: Promise<void>;
  #stopped = false;

  constructor(address: string, caFile?: string) {
    this.#caFile = caFile;
    this.#address = address;
    this.#done = this.#run();
  }

  /** Returns the failures since the previous call. */
  complaints(): string[] {
    const complaints = this.#complaints;
    this.#complaints = [];
    return complaints;
  }

  async #run(): Promise<void> {
    while (!this.#stopped) {
      await this.#ask().catch((error: Error) => this.#complaints.push(`${this.#address}: ${error.message}`));
      await pause(EVERY_MS);
    }
  }

  async #ask(): Promise<void> {
    const { wire } = await Wire.login(this.#address, { name: 'watch' }, { caFile: this.#caFile });
    for (let id = 1; !this.#stopped; id += 1) {
      const reply = await wire.request('STAT', id, Buffer.alloc(0), patience.hangMs);
      if (wire.closed) throw new Error('a client that only looks was dropped');
      if (reply?.opcode === 'STAD') this.storedBytes = JSON.parse(`${reply.body}`).memory.usedBytes;
      else this.#complaints.push(`${this.#address} did not answer for ${patience.hangMs} ms`);
      await pause(EVERY_MS);
    }
    wire.destroy();
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#done;
  }
}
