/** Lets recipes and registrations outlast an outage: recognizes its errors, and spaces the attempts. */
import { nextDelayMs } from '../../base/jitter.ts';
import { KeyvalError } from '../../errors.ts';
import type { ClientPorts } from '../connection/node-link.ts';
import { Pauses } from './delays.ts';

const RETRY_MS = { base: 50, cap: 2000 } as const;

/** Returns true if a failover, a network failure or the loss of a lock explains the error. */
export function isOutage(error: unknown): boolean {
  if (!(error instanceof KeyvalError) || error.code === 'KV_LOCK_BUSY' || error.code === 'KV_OUT_OF_MEMORY')
    return false;
  return error.retryable || error.outcome === 'unknown' || error.code === 'KV_FENCED';
}

/** The delays between the attempts of one step. */
export class Backoff {
  readonly #ports: Pick<ClientPorts, 'timers' | 'random'>;
  readonly #signal: AbortSignal;
  #delayMs = 0;

  constructor(ports: Pick<ClientPorts, 'timers' | 'random'>, signal: AbortSignal) {
    this.#ports = ports;
    this.#signal = signal;
  }

  /** Makes the next delay the shortest one again. */
  reset(): void {
    this.#delayMs = 0;
  }

  /** Waits for a growing random time, or until the signal aborts. */
  async wait(): Promise<void> {
    if (this.#signal.aborted) return;
    const { timers, random } = this.#ports;
    this.#delayMs = nextDelayMs(this.#delayMs, RETRY_MS.base, RETRY_MS.cap, () => random.u32() / 2 ** 32);
    await new Promise((resolve) => new Pauses(timers).begin(this.#delayMs, this.#signal, resolve));
  }
}
