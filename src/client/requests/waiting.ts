/**
 * Holds requests that are not in flight because they are waiting for a connection, a routing table, a session
 * attachment or a retry. Retry delays are shorter just after a failure, and a new connection or routing table triggers
 * an immediate retry.
 */
import { ReleasingMap } from '../../base/releasing-map.ts';
import { nextDelayMs } from '../../waiting.ts';
import type { ClientPorts } from '../connection/node-link.ts';
import type { Operation } from './operation.ts';

/**
 * Retry delays use decorrelated jitter, starting at `RETRY_BASE_MS` (L12). They are capped at `FAILOVER_RETRY_CAP_MS`
 * for `FAILOVER_MS` after a failure, and at `RETRY_CAP_MS` otherwise.
 */
const RETRY_BASE_MS = 5;
const FAILOVER_RETRY_CAP_MS = 100;
const RETRY_CAP_MS = 200;
const FAILOVER_MS = 2000;

export class Waiting {
  readonly #ports: ClientPorts;
  readonly #attempt: (operation: Operation) => void;
  /** The requests by their `waitingId`. A `Set` would keep removed ones in memory until a full garbage collection. */
  readonly #idle: ReleasingMap<number, Operation> = new ReleasingMap();
  #lastId = 0;
  #failedAtMs: number = Number.NEGATIVE_INFINITY;

  constructor(ports: ClientPorts, attempt: (operation: Operation) => void) {
    this.#ports = ports;
    this.#attempt = attempt;
  }

  /** Parks a request until it is woken or its deadline passes. */
  add(operation: Operation): void {
    operation.waitingId ||= ++this.#lastId;
    this.#idle.set(operation.waitingId, operation);
  }

  delete(operation: Operation): boolean {
    const { waitingId } = operation;
    operation.waitingId = 0;
    return waitingId !== 0 && this.#idle.delete(waitingId);
  }

  has(operation: Operation): boolean {
    return operation.waitingId !== 0;
  }

  get size(): number {
    return this.#idle.size;
  }

  all(): Operation[] {
    return [...this.#idle.values()];
  }

  /**
   * Returns the requests that are waiting for `partition`, except those bound to a specific node, such as a write whose
   * value is being uploaded.
   */
  at(partition: number): Operation[] {
    return this.all().filter((operation) => operation.partition === partition && operation.link === null);
  }

  /** Records that a node, connection or primary was lost, which temporarily shortens the retry delays. */
  failureSeen(): void {
    this.#failedAtMs = this.#ports.clock.monotonicMs();
  }

  /** Retries a request after a backoff delay, or earlier if it is woken. */
  retryLater(operation: Operation): void {
    const soon = this.#ports.clock.monotonicMs() - this.#failedAtMs < FAILOVER_MS;
    const capMs = soon ? FAILOVER_RETRY_CAP_MS : RETRY_CAP_MS;
    operation.delayMs = nextDelayMs(operation.delayMs, RETRY_BASE_MS, capMs, this.#ports.random);
    this.add(operation);
    operation.cancelRetry();
    operation.retry = this.#ports.timers.after(operation.delayMs, () => {
      operation.retry = null;
      if (this.delete(operation)) this.#attempt(operation);
    });
    operation.retry.keepProcess?.(false); // The timer of `Deadlines` decides whether a request keeps the process alive.
  }

  wakeAt(partition: number): void {
    this.wake(this.at(partition));
  }

  wakeAll(): void {
    this.wake(this.all());
  }

  /** Retries those of the requests that are waiting, except writes whose value is still being uploaded. */
  wake(operations: readonly Operation[]): void {
    for (const operation of operations)
      if ((operation.link === null || operation.body !== null) && this.delete(operation)) this.#attempt(operation);
  }
}
