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

const SILENCE_MS = 1000;
const PATIENCE_MS_MAX = 30_000;
/** The PING timeout returns to its initial value after this long without a connection being replaced. */
const CALM_MS = 60_000;
/**
 * How long a connection with an upload in progress may be silent before it is replaced. An upload gets no reply until
 * it is complete, and a streamed value cannot be sent twice.
 */
const UPLOAD_PATIENCE_MS = 15_000;

export class SilenceWatch {
  readonly #silenceMs: number;
  #patienceMs: number;
  #replacedAtMs: number = Number.NEGATIVE_INFINITY;
  /** The start time of the silence for which a PING has been sent, or NaN if there is none. */
  #probedSilence: number = Number.NaN;
  #replaceAtMs = 0;

  constructor(silenceMs: number = SILENCE_MS) {
    this.#silenceMs = silenceMs;
    this.#patienceMs = silenceMs;
  }

  isLong(nowMs: number, heardAtMs: number): boolean {
    return nowMs - heardAtMs >= this.#silenceMs;
  }

  nextStep(nowMs: number, heardAtMs: number): 'probe' | 'replace' | null {
    if (!this.isLong(nowMs, heardAtMs)) return null;
    if (this.#probedSilence !== heardAtMs) {
      if (nowMs - this.#replacedAtMs > CALM_MS) this.#patienceMs = this.#silenceMs;
      this.#probedSilence = heardAtMs;
      this.#replaceAtMs = nowMs + this.#patienceMs;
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
  claimReplacement(nowMs: number, heardAtMs: number, pending: Pending): boolean {
    if (nowMs - heardAtMs < UPLOAD_PATIENCE_MS && [...pending].some(({ opcode }) => opcode === STGE)) return false;
    this.#replacedAtMs = nowMs;
    this.#patienceMs = Math.min(2 * this.#patienceMs, PATIENCE_MS_MAX);
    return true;
  }
}
