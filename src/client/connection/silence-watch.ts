/**
 * Measures how long a connection has been silent, and decides when it is probed and when it is replaced. Silence alone
 * proves nothing, because a lock request can wait a long time for its reply. The link therefore sends a PING first, and
 * searches for another route only if the PING times out.
 *
 * On a slow network, the PING can be stuck behind large requests, and then a new connection stalls too. Each time that
 * happens, the timeout of a PING behind such a backlog doubles, so that the requests eventually get through.
 */
import type { TimerHandle } from '../../base/ports.ts';
import { STGE } from '../../protocol/opcode.ts';
import type { ClientPorts, NodeLink } from './node-link.ts';
import type { Pending } from './pending.ts';

export const SILENCE_MS = 1000;
const CHECK_MS = 100;
/** The gap between two checks above which the process counts as having been paused. */
const PAUSE_MS = 1000;
/**
 * The most that a gap between two checks adds to a silence, because a reply may be waiting unread. It is not 0, so that
 * a process that only ever runs briefly still finds a dead connection.
 */
const GAP_MS_MAX = 500;
const PING_TIMEOUT_MS_MAX = 30_000;
/** The PING timeout returns to its initial value after this long without a connection being replaced. */
const TIMEOUT_RESET_MS = 60_000;
/** The time after a replacement within which another PING shows that the new connection has not helped. */
const RELAPSE_MS = 2000;
/** Pending requests of this total size can delay a PING noticeably. Each counts with a typical header. */
const BACKLOG_BYTES = 4096;
const HEADER_BYTES = 64;
/**
 * How long a connection may be silent during an upload. An upload gets no reply until it is complete, and a stream
 * cannot be sent twice.
 */
const UPLOAD_SILENCE_MS_MAX = 15_000;

export class SilenceWatch {
  /** The duration of the silence that started at `#lastReceivedAtMs`, as of the last check. */
  #silentMs = 0;
  #checkedAtMs = 0;
  /** The duration of silence at which the PING times out, or null if a PING has yet to be sent. */
  #replaceAfterMs: number | null = null;
  #replacedAtMs: number = Number.NEGATIVE_INFINITY;
  #backlogTimeoutMs: number = SILENCE_MS;
  #lastReceivedAtMs: number = Number.NaN;
  readonly #pending: Pending;
  readonly #probeAfterMs: number;

  constructor(pending: Pending, probeAfterMs: number = SILENCE_MS) {
    this.#pending = pending;
    this.#probeAfterMs = probeAfterMs;
  }

  /** Returns the duration of the silence that started at `lastReceivedAtMs`, or 0 while it is short or excused. */
  silentMs(lastReceivedAtMs: number): number {
    if (lastReceivedAtMs !== this.#lastReceivedAtMs) return 0;
    const isExcused =
      this.#silentMs < UPLOAD_SILENCE_MS_MAX && [...this.#pending].some(({ opcode }) => opcode === STGE);
    return isExcused ? 0 : this.#silentMs;
  }

  nextStep(nowMs: number, lastReceivedAtMs: number): 'probe' | 'replace' | null {
    if (nowMs - lastReceivedAtMs < SILENCE_MS) return null;
    const isNew = lastReceivedAtMs !== this.#lastReceivedAtMs;
    // However old the last data is, the connection was merely idle until now.
    this.#silentMs = isNew ? SILENCE_MS : this.#silentMs + Math.min(nowMs - this.#checkedAtMs, GAP_MS_MAX);
    this.#checkedAtMs = nowMs;
    this.#lastReceivedAtMs = lastReceivedAtMs;
    if (isNew) this.#replaceAfterMs = null;
    if (this.#silentMs < this.#probeAfterMs) return null;
    if (this.#replaceAfterMs === null) {
      this.#replaceAfterMs = this.#silentMs + this.#choosePingTimeout(nowMs - this.#replacedAtMs);
      return 'probe';
    }
    if (this.silentMs(lastReceivedAtMs) < this.#replaceAfterMs) return null;
    this.#replaceAfterMs = Number.POSITIVE_INFINITY;
    return 'replace';
  }

  #choosePingTimeout(sinceReplacedMs: number): number {
    if (sinceReplacedMs > TIMEOUT_RESET_MS) this.#backlogTimeoutMs = SILENCE_MS;
    let bytes = 0;
    for (const { opcode, key, payload, body } of this.#pending)
      bytes += opcode === STGE ? BACKLOG_BYTES : HEADER_BYTES + key.length + ((payload ?? body)?.length ?? 0);
    if (bytes < BACKLOG_BYTES) return SILENCE_MS;
    if (sinceReplacedMs < RELAPSE_MS)
      this.#backlogTimeoutMs = Math.min(2 * this.#backlogTimeoutMs, PING_TIMEOUT_MS_MAX);
    return this.#backlogTimeoutMs;
  }

  /**
   * Records that a search ended without a replacement. If the silence continues, the link probes and searches again.
   */
  onSearchEnded(): void {
    this.#replaceAfterMs = null;
  }

  onReplaced(nowMs: number): void {
    this.#replacedAtMs = nowMs;
  }
}

/**
 * The timer that checks a client's links for silence: all links while it has a listener, and otherwise the suspects.
 */
export class SilenceChecks {
  readonly #ports: ClientPorts;
  readonly #links: Iterable<NodeLink>;
  readonly #findSuspects: (nowMs: number) => readonly NodeLink[];
  /** For each listener, whether it keeps the process alive. */
  readonly #listeners: Map<(nowMs: number) => void, boolean> = new Map();
  #timer: TimerHandle | null = null;
  #scheduledAtMs = 0;
  #resumedAtMs: number = Number.NEGATIVE_INFINITY;

  constructor(ports: ClientPorts, links: Iterable<NodeLink>, findSuspects: (nowMs: number) => readonly NodeLink[]) {
    this.#ports = ports;
    this.#links = links;
    this.#findSuspects = findSuspects;
  }

  /** Calls `listener` after each check, until the returned function is called. */
  listen(listener: (nowMs: number) => void, keepsProcess: boolean): () => void {
    this.#listeners.set(listener, keepsProcess);
    this.#schedule();
    return () => this.#listeners.delete(listener) && this.#schedule();
  }

  /** Starts the checks if a link is suspect. */
  wake(): void {
    if (this.#timer === null) this.#check();
  }

  /** Returns the end of the last process pause that has interrupted the checks. Earlier observations are outdated. */
  resumedAtMs(nowMs: number): number {
    return this.#timer !== null && nowMs - this.#scheduledAtMs > PAUSE_MS ? nowMs : this.#resumedAtMs;
  }

  #schedule(): void {
    if (this.#timer === null) this.#scheduledAtMs = this.#ports.clock.monotonicMs();
    this.#timer ??= this.#ports.timers.after(CHECK_MS, () => this.#check());
    this.#timer.markPeriodic?.();
    this.#timer.keepProcess?.([...this.#listeners.values()].includes(true));
  }

  #check(): void {
    const nowMs = this.#ports.clock.monotonicMs();
    this.#resumedAtMs = this.resumedAtMs(nowMs);
    this.#timer = null;
    const links = this.#listeners.size > 0 ? [...this.#links] : this.#findSuspects(nowMs);
    if (links.length > 0 || this.#listeners.size > 0) this.#schedule();
    for (const link of links) link.watchSilence(nowMs);
    for (const listener of this.#listeners.keys()) listener(nowMs);
  }
}
