/**
 * Decides when a silent connection is probed and when it is replaced. Silence alone proves nothing, because a lock
 * request can wait a long time for its reply. The link therefore sends a PING first, and searches for another route
 * only if the PING times out.
 *
 * On a slow network, the PING can be stuck behind a large request. Each replacement therefore doubles the PING timeout,
 * so that the request eventually gets through.
 */
import { STGE } from '../../protocol/opcode.ts';
import type { Pending } from './pending.ts';

export const SILENCE_MS = 1000;
const PING_TIMEOUT_MS_MAX = 30_000;
/** The PING timeout returns to its initial value after this long without a connection being replaced. */
const TIMEOUT_RESET_MS = 60_000;
/**
 * How long a connection with an upload in progress may be silent before it is replaced. An upload gets no reply until
 * it is complete, and a streamed value cannot be sent twice.
 */
const UPLOAD_SILENCE_MS_MAX = 15_000;

export function isUploading(pending: Pending): boolean {
  return [...pending].some(({ opcode }) => opcode === STGE);
}

export class SilenceWatch {
  readonly #silenceMs: number;
  #pingTimeoutMs: number;
  #replacedAtMs: number = Number.NEGATIVE_INFINITY;
  /** The start time of the silence for which a PING has been sent, or NaN if there is none. */
  #probedSilence: number = Number.NaN;
  #replaceAtMs = 0;

  constructor(silenceMs: number = SILENCE_MS) {
    this.#silenceMs = silenceMs;
    this.#pingTimeoutMs = silenceMs;
  }

  isLong(nowMs: number, lastReceivedAtMs: number): boolean {
    return nowMs - lastReceivedAtMs >= this.#silenceMs;
  }

  nextStep(nowMs: number, lastReceivedAtMs: number): 'probe' | 'replace' | null {
    if (!this.isLong(nowMs, lastReceivedAtMs)) return null;
    if (this.#probedSilence !== lastReceivedAtMs) {
      if (nowMs - this.#replacedAtMs > TIMEOUT_RESET_MS) this.#pingTimeoutMs = this.#silenceMs;
      this.#probedSilence = lastReceivedAtMs;
      this.#replaceAtMs = nowMs + this.#pingTimeoutMs;
      return 'probe';
    }
    if (nowMs < this.#replaceAtMs) return null;
    this.#replaceAtMs = Number.POSITIVE_INFINITY;
    return 'replace';
  }

  /**
   * Records that the search for a new connection ended without a replacement. If the silence continues, the link sends
   * another PING and searches again.
   */
  onSearchEnded(): void {
    this.#probedSilence = Number.NaN;
  }

  /** Returns true if the silent connection may be replaced now, and records the replacement. */
  claimReplacement(nowMs: number, lastReceivedAtMs: number, pending: Pending): boolean {
    if (nowMs - lastReceivedAtMs < UPLOAD_SILENCE_MS_MAX && isUploading(pending)) return false;
    this.#replacedAtMs = nowMs;
    this.#pingTimeoutMs = Math.min(2 * this.#pingTimeoutMs, PING_TIMEOUT_MS_MAX);
    return true;
  }
}
