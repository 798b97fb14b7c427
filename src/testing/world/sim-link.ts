/** A one-way link between two simulated machines. It models latency, jitter, bandwidth, loss and outages. */
import type { Prng } from '../../base/prng.ts';

export interface LinkQuality {
  readonly delayMs: number;
  readonly jitterMs: number;
  readonly bytesPerMs: number;
  /** The probability, from 0 to 1, that a chunk is split at a random byte and delivered in separate reads. */
  readonly tears: number;
}

/**
 * The maximum factor by which congestion reduces a link's bandwidth. `LATENCY_MS_MAX` likewise caps the link's latency.
 */
const SLOWER_BYTES_MAX = 8;
const LATENCY_MS_MAX = 2500;

/** The quality of a link between two processes on the same machine. */
export const LOOPBACK: LinkQuality = { delayMs: 0.02, jitterMs: 0.02, bytesPerMs: 1_000_000, tears: 0 };

/** A lasting fault of a link. Both times apply to the round trip, so each direction adds half of them. */
export interface Impairment {
  readonly roundTripMs?: number;
  /** The maximum random time that is added to `roundTripMs`. */
  readonly jitterMs?: number;
  /** The probability that a packet is lost, which must be below 1. */
  readonly loss?: number;
}

export class SimLink {
  quality: LinkQuality;
  /** Raises the size of the socket buffers of the connections that use this link. */
  roomBytesMin = 0;
  readonly random: Prng;
  /** The number of active faults that block this link. */
  #cuts = 0;
  /** The factor by which congestion currently slows the link down. 1 means normal speed. */
  slowness = 1;
  impairments: readonly Impairment[] = [];
  /**
   * The time at which the sender finishes transmitting all queued bytes. All connections on the link share its
   * bandwidth.
   */
  #busyUntilMs = 0;

  constructor(quality: LinkQuality, random: Prng) {
    this.quality = quality;
    this.random = random;
  }

  get cut(): boolean {
    return this.#cuts > 0;
  }

  hold(): void {
    this.#cuts += 1;
  }

  /** Undoes one call of `hold()`. Returns true if the link is no longer blocked. */
  release(): boolean {
    this.#cuts -= 1;
    return this.#cuts === 0;
  }

  /** Returns a random one-way packet latency, excluding the time spent waiting for bandwidth. */
  latencyMs(): number {
    const { delayMs, jitterMs } = this.quality;
    let latencyMs = Math.min((delayMs + this.random.float() * jitterMs) * this.slowness, LATENCY_MS_MAX);
    for (const added of this.impairments)
      latencyMs += ((added.roundTripMs ?? 0) + this.random.float() * (added.jitterMs ?? 0)) / 2;
    return latencyMs;
  }

  /** Decides whether the next packet is lost. */
  dropsPacket(): boolean {
    return this.impairments.some(({ loss = 0 }) => this.random.float() < loss);
  }

  /** Reserves bandwidth for `bytes` bytes sent at `nowMs`, and returns their arrival time. */
  arrivalMs(nowMs: number, bytes: number): number {
    const startMs = Math.max(nowMs, this.#busyUntilMs);
    const slower = Math.min(this.slowness, SLOWER_BYTES_MAX);
    this.#busyUntilMs = startMs + (bytes / this.quality.bytesPerMs) * slower;
    return this.#busyUntilMs + this.latencyMs();
  }
}
