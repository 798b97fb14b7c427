/**
 * One round of attempts to reach a node. The routes are tried in order. The next one starts as soon as the previous one
 * has failed, or while it is still pending if it is slow, because an unreachable address often drops packets instead of
 * rejecting them.
 */
import type { TimerHandle } from '../../base/ports.ts';
import type { Welcome } from '../../protocol/hello-codec.ts';
import {
  type ConnectionParts,
  type LoginEvents,
  type LoginFailure,
  NodeConnection,
  type Route,
} from './node-connection.ts';

/** How long an attempt may take to connect, and then to log in, before the next route is tried as well. */
const CONNECT_PATIENCE_MS = 250;
const LOGIN_PATIENCE_MS = 1000;

export interface FailedRoute extends LoginFailure {
  readonly route: Route;
}

export interface SearchPlan {
  /**
   * Returns the next route, or null if there is none at the moment. `failures` lists the attempts that have failed so
   * far in this round.
   */
  nextRoute(failures: readonly FailedRoute[]): Route | null;
  /**
   * Validates the node that a route has reached.
   * @throws KeyvalError to reject the node.
   */
  check(route: Route, welcome: Welcome): void;
  onFound(connection: NodeConnection, welcome: Welcome): void;
  /** Called when every route has failed. `failures` is empty if there was no route to try. */
  onFailed(failures: readonly FailedRoute[]): void;
}

export class RouteSearch implements LoginEvents {
  readonly #parts: ConnectionParts;
  readonly #plan: SearchPlan;
  readonly #attempts: Set<NodeConnection> = new Set();
  readonly #failures: FailedRoute[] = [];
  #timer: TimerHandle | null = null;

  constructor(parts: ConnectionParts, plan: SearchPlan) {
    this.#parts = parts;
    this.#plan = plan;
  }

  /** Starts the next connection attempt, or reports failure if no route is left and no attempt is pending. */
  advance(): void {
    this.#timer?.cancel();
    const route = this.#plan.nextRoute(this.#failures);
    if (route === null && this.#attempts.size === 0) return this.#plan.onFailed(this.#failures);
    this.#advanceAfter(CONNECT_PATIENCE_MS);
    if (route === null) return;
    const connection = new NodeConnection(route, this.#parts, this);
    this.#attempts.add(connection);
    void connection.dial();
  }

  #advanceAfter(ms: number): void {
    this.#timer?.cancel();
    this.#timer = this.#parts.ports.timers.after(ms, () => this.advance());
    this.#timer.keepProcess?.(false);
  }

  onConnected(): void {
    this.#advanceAfter(LOGIN_PATIENCE_MS);
  }

  onWelcome(connection: NodeConnection, welcome: Welcome): void {
    this.#plan.check(connection.route, welcome);
    this.#attempts.delete(connection);
    this.cancel();
    this.#plan.onFound(connection, welcome);
  }

  onFailure(connection: NodeConnection, failure: LoginFailure): void {
    this.#attempts.delete(connection);
    this.#failures.push({ ...failure, route: connection.route });
    this.advance();
  }

  cancel(): void {
    this.#timer?.cancel();
    for (const connection of this.#attempts) connection.abandon();
    this.#attempts.clear();
  }
}
