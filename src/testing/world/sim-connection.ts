/**
 * A simulated TCP connection, made of two endpoints and one pipe in each direction. An endpoint closes when both
 * directions have ended, when it is destroyed, or when the connection breaks. Its handler is then notified once.
 *
 * Sending to a closed endpoint causes a connection reset. Sending to a machine that is powered off gets no response
 * until the sender times out.
 */

import type { Channel, ChannelHandler } from '../../base/ports.ts';
import type { SimEvent } from './event-heap.ts';
import type { SimLink } from './sim-link.ts';
import type { SimNetwork } from './sim-network.ts';
import { SimPipe } from './sim-pipe.ts';
import type { SimProcess } from './sim-process.ts';

export interface ConnectionLimits {
  /** The combined size of the send and receive socket buffers for one direction. */
  readonly roomBytes: number;
  /** The time without an acknowledgement after which the sender fails the connection with ETIMEDOUT. */
  readonly giveUpMs: number;
}

/**
 * The buffer in which received bytes are passed to handlers. It is overwritten after each call, to expose handlers that
 * retain it without copying.
 */
const scratch: Uint8Array = new Uint8Array(128 * 1024);
const OVERWRITTEN = 0xdb;
/** The time after which unanswered keep-alive probes close an idle connection. */
const PROBES_FAIL_MS = 25_000;

export function systemError(code: string, what: string): Error {
  return Object.assign(new Error(`${what} ${code}`), { code });
}

export class SimEnd implements Channel {
  readonly process: SimProcess;
  readonly remoteAddress: string;
  readonly #net: SimNetwork;
  readonly #out: SimPipe;
  readonly link: SimLink;
  /** The link in the opposite direction, which carries acknowledgements. */
  readonly reverseLink: SimLink;
  other: SimEnd | null = null;
  handler: ChannelHandler | null = null;
  /** The time since which the network drops all packets of this connection, or null if it delivers them. */
  forgottenAtMs: number | null = null;
  #open = true;
  #reading = true;
  #endReceived = false;
  /** The time until which a simulated proxy hides from the peer that this endpoint has closed. */
  #relayedUntilMs = 0;

  constructor(net: SimNetwork, process: SimProcess, remote: string, remoteAddress: string, limits: ConnectionLimits) {
    this.#net = net;
    this.process = process;
    this.remoteAddress = remoteAddress;
    this.link = net.link(process.host, remote);
    this.reverseLink = net.link(remote, process.host);
    this.#out = new SimPipe(this, limits.roomBytes, limits.giveUpMs);
  }

  get open(): boolean {
    return this.#open;
  }

  /** True if the packets that this endpoint sends are dropped. */
  get isCutOff(): boolean {
    return this.link.cut || this.forgottenAtMs !== null;
  }

  get unsentBytes(): number {
    return this.#out.queuedBytes;
  }

  // ---- operations called by the owning process

  write(bytes: Uint8Array): boolean {
    if (!this.#open) return true;
    this.#net.world.noteBytes(bytes);
    const delayMs = this.#net.delayOf(this);
    if (delayMs === 0) return this.#out.write(bytes);
    this.#breakBehindRelay(bytes, delayMs);
    return true;
  }

  /**
   * Simulates a connection that breaks between the sender and a proxy. The sender sees a reset immediately, but the
   * proxy delivers `bytes` after `delayMs` and only then closes its side.
   */
  #breakBehindRelay(bytes: Uint8Array, delayMs: number): void {
    this.#relayedUntilMs = this.nowMs + delayMs;
    this.#out.holdBack(delayMs);
    this.#out.write(bytes);
    this.#out.senderClosed();
    this.#close(systemError('ECONNRESET', 'read'));
  }

  pause(): void {
    this.#reading = false;
  }

  resume(): void {
    if (this.#reading) return;
    this.#reading = true;
    if (this.#open) (this.other as SimEnd).#out.resumeDelivery();
  }

  end(): void {
    if (!this.#open) return;
    this.#out.end();
    this.#closeIfBothEnded();
  }

  destroy(): void {
    if (!this.#open) return;
    this.#out.senderClosed();
    this.#close(null);
  }

  /**
   * Closes this endpoint because its process has died. The peer gets a reset if there was unread data, and a normal end
   * of stream otherwise. If `silently` is true, the machine lost power and the peer is not notified.
   */
  die(silently: boolean): void {
    const { other } = this;
    this.#open = false;
    const unread = other !== null && other.#out.queuedBytes > 0;
    if (silently || unread) this.#out.close();
    else this.#out.senderClosed();
    if (!silently && unread) this.#reset();
    if (other !== null) other.#out.resumeDelivery();
    this.#net.ended(this);
  }

  // ---- events from the network

  #close(error: Error | null): void {
    if (!this.#open) return;
    this.#open = false;
    this.#net.ended(this);
    this.#net.world.schedule(this.process, 0, () => this.handler?.ended(error));
  }

  /** Closes this endpoint with `error` and discards its outgoing data that is still in flight. */
  broken(error: Error): void {
    if (!this.#open) return;
    this.#out.close();
    this.#close(error);
  }

  /** Sends a TCP reset to the peer. */
  #reset(): void {
    const other = this.other as SimEnd;
    const { world, counters } = this.#net;
    if (!other.open) return;
    if (this.isCutOff) return; // The reset is lost. The peer notices the close when it next sends.
    counters.resets += 1;
    world.schedule(null, this.link.latencyMs(), () => other.broken(systemError('ECONNRESET', 'read')));
  }

  /**
   * Simulates a TCP keep-alive probe. It resets this endpoint if the peer is reachable but has closed the connection.
   */
  probe(): void {
    const { other } = this;
    const forgottenMs = this.nowMs - (this.forgottenAtMs ?? this.nowMs);
    if (this.#open && this.#out.isSilent && forgottenMs > PROBES_FAIL_MS) this.timedOut();
    if (!this.#open || other === null || other.open || this.link.cut) return;
    if (this.#net.isUp(other.process.host) && other.#out.isSilent) other.#reset();
  }

  /** Resumes sending after the route between the two machines has been restored. */
  onRouteChanged(): void {
    this.#out.resumeTransfer();
  }

  // ---- operations called by the outgoing pipe

  get nowMs(): number {
    return this.#net.world.nowMs;
  }

  get #receiver(): SimEnd {
    return this.other as SimEnd;
  }

  /** True if the receiver's machine is powered on. */
  get isReceiverUp(): boolean {
    return this.#net.isUp(this.#receiver.process.host);
  }

  get receiverPaused(): boolean {
    return this.#receiver.#open && !this.#receiver.#reading;
  }

  /** Schedules `run` as an event of the receiving process, at virtual time `atMs`. */
  atReceiver(atMs: number, run: () => void): SimEvent {
    const { process } = this.#receiver;
    const { world } = this.#net;
    // Events of a dead process are dropped, but its kernel must still respond with a reset.
    return world.schedule(process.state === 'dead' ? null : process, atMs - world.nowMs, run);
  }

  atSender(afterMs: number, run: () => void): void {
    this.#net.world.schedule(this.process, afterMs, run);
  }

  inNetwork(afterMs: number, run: () => void): void {
    this.#net.world.schedule(null, afterMs, run);
  }

  /** Passes bytes to the receiver. Returns false if the receiver has closed, which resets the connection. */
  deliver(chunk: Uint8Array): boolean {
    const receiver = this.#receiver;
    if (!receiver.#open) {
      if (this.nowMs < receiver.#relayedUntilMs) return true;
      this.#out.close();
      receiver.#reset();
      return false;
    }
    const lent = scratch.subarray(0, chunk.length);
    lent.set(chunk);
    receiver.handler?.received(lent);
    lent.fill(OVERWRITTEN);
    return true;
  }

  deliverEnd(): void {
    const receiver = this.#receiver;
    if (!receiver.#open) return;
    receiver.#endReceived = true;
    if (receiver.handler?.finished === undefined) receiver.#out.end();
    else receiver.handler.finished();
    receiver.#closeIfBothEnded();
    if (this.#open) this.#closeIfBothEnded();
  }

  /** Closes the endpoint if both directions of the stream have ended. */
  #closeIfBothEnded(): void {
    if (this.#endReceived && this.#out.ended) this.#close(null);
  }

  drained(): void {
    if (!this.#open) return;
    this.handler?.drained();
    this.#closeIfBothEnded();
  }

  /** Called when sent data has been unacknowledged for too long. */
  timedOut(): void {
    this.#net.counters.timeouts += 1;
    this.broken(systemError('ETIMEDOUT', 'read'));
  }
}
