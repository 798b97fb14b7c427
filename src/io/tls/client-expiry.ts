/**
 * Tracks which client certificates expire soon. Only the node's log names them, because every user may read the status
 * and the metrics.
 */

import type { X509Certificate } from 'node:crypto';
import type { Duplex } from 'node:stream';
import type { Log } from '../../base/ports.ts';
import type { CertificateFacts } from '../../protocol/node-facts.ts';
import { isLongLived, isShortLived, type Validity, warningStartMs } from './expiry-warnings.ts';

/** How long a handshake counts. This bridges the runs of a nightly job. */
export const RECENT_MS: number = 26 * 3_600_000;
/** The maximum number of subjects whose handshakes are remembered. */
export const RECENT_MAX = 1000;
/** The maximum number of subjects that are logged between two calls of `logAgain`. */
export const LOGGED_MAX = 100;

interface Presented {
  readonly subject: string;
  /** The client's IP address. */
  readonly from: string | undefined;
  readonly presentedAtMs: number;
  readonly warningStartMs: number;
  readonly expiresAtMs: number;
}

export class ClientExpiry {
  readonly #log: Log;
  readonly #unixMs: () => number;
  /** The certificate of each open connection, which its client may need again at any time to reconnect. */
  readonly #connected: Set<Presented> = new Set();
  /** By subject, the certificates that were already expiring at their handshake. The least recent comes first. */
  readonly #recent: Map<string, Presented> = new Map();
  readonly #logged: Set<string> = new Set();

  constructor(log: Log, unixMs: () => number) {
    this.#log = log;
    this.#unixMs = unixMs;
  }

  /** Records the verified certificate of a new connection. */
  add(
    certificate: Validity & Pick<X509Certificate, 'subject'>,
    socket: Duplex & { remoteAddress?: string | undefined },
  ): void {
    const { subject = '', validToDate } = certificate;
    const presented: Presented = {
      subject: subject.replaceAll('\n', ', '),
      from: socket.remoteAddress,
      presentedAtMs: this.#unixMs(),
      warningStartMs: warningStartMs(certificate),
      expiresAtMs: validToDate.getTime(),
    };
    const isLate = presented.presentedAtMs > presented.warningStartMs;
    // Connections routinely outlive a certificate that a program renews, and the node does not see that renewal.
    if ((isLate ? !isShortLived(certificate) : isLongLived(certificate)) && !socket.destroyed) {
      this.#connected.add(presented);
      socket.once('close', () => this.#connected.delete(presented));
    }
    this.#recent.delete(presented.subject);
    if (!isLate) return;
    this.#recent.set(presented.subject, presented);
    const [oldest = ''] = this.#recent.keys();
    if (this.#recent.size > RECENT_MAX) this.#recent.delete(oldest);
    this.#logOnce(presented);
  }

  /** Summarizes the certificates that expire soon, if any. It also logs new ones, so that a warning can be traced. */
  check(): CertificateFacts['expiringClients'] {
    const nowMs = this.#unixMs();
    for (const { subject, presentedAtMs } of this.#recent.values())
      if (nowMs - presentedAtMs > RECENT_MS) this.#recent.delete(subject);
    const subjects = new Set<string>();
    let expiresAtMs = Number.POSITIVE_INFINITY;
    for (const presented of [...this.#connected, ...this.#recent.values()]) {
      if (nowMs <= presented.warningStartMs) continue;
      subjects.add(presented.subject);
      expiresAtMs = Math.min(expiresAtMs, presented.expiresAtMs);
      this.#logOnce(presented);
    }
    return subjects.size === 0 ? undefined : { count: subjects.size, expiresAtMs };
  }

  /** Logs the certificates that expire soon, including those that were logged before. */
  logAgain(): void {
    this.#logged.clear();
    this.check();
  }

  #logOnce({ subject, from, expiresAtMs }: Presented): void {
    if (this.#logged.has(subject) || this.#logged.size >= LOGGED_MAX) return;
    this.#logged.add(subject);
    this.#log.write('warn', 'TLS client certificate expires soon', { subject, from, expires: new Date(expiresAtMs) });
  }
}
