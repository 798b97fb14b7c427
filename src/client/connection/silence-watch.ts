/**
 * Decides when a silent connection is probed and when it is replaced. Silence alone proves nothing, because a lock wait has no
 * reply for a long time. So the link first sends a PING, and only searches for another route if that gets no reply either.
 *
 * On a slow network the PING can be stuck behind a large request. Each replacement therefore doubles the patience, so that the
 * request eventually gets through.
 */
import { STGE } from '../../protocol/opcode.ts';
import type { Pending } from './pending.ts';

const SILENCE_MS = 1000;
const PATIENCE_MS_MAX = 30_000;
/** The patience returns to normal after this long without a replacement. */
const CALM_MS = 60_000;
/** An upload has no reply until it is complete, and a streamed value cannot be sent twice. */
const UPLOAD_PATIENCE_MS = 15_000;

export class SilenceWatch {
  readonly #silenceMs: number;
  #patienceMs: number;
  #replacedAtMs: number = Number.NEGATIVE_INFINITY;
  /** The `heardAtMs` of the silence that was probed. */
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

  /** The search has ended without a replacement. If the silence continues, the link probes and searches again. */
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
