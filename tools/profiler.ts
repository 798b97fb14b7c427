/**
 * Records a CPU profile of the current process and writes it to a file. Profiling adds overhead, so timings taken at
 * the same time are not representative.
 */
import { writeFileSync } from 'node:fs';
import { Session } from 'node:inspector/promises';

const SAMPLING_INTERVAL_MICROS = 250;

export class Profiler {
  readonly #session: Session = new Session();

  async begin(): Promise<void> {
    this.#session.connect();
    await this.#session.post('Profiler.enable');
    await this.#session.post('Profiler.setSamplingInterval', { interval: SAMPLING_INTERVAL_MICROS });
    await this.#session.post('Profiler.start');
  }

  async end(file: string): Promise<void> {
    const { profile } = await this.#session.post('Profiler.stop');
    this.#session.disconnect();
    writeFileSync(file, JSON.stringify(profile));
  }
}
