/**
 * Decides which routes to one member a client tries, and when (R25). In order of preference:
 *
 * 1. The endpoint at which the member last answered itself, such as a published port.
 * 2. Its advertised address, unless direct routing is off.
 * 3. Other endpoints, with a request to relay the connection.
 *
 * When a node dies, all its clients lose their connections together. Relaying cannot help them and would load the other
 * nodes with logins during the failover, so if the advertised address used to work, relaying starts late and only for a
 * member that a request needs.
 */
import type { Clock, TimerHandle } from '../../base/ports.ts';
import type { Welcome } from '../../protocol/hello-codec.ts';
import { Backoff } from '../../waiting.ts';
import {
  type ConnectionParts,
  type LoginEvents,
  type LoginFailure,
  NodeConnection,
  type Route,
} from './node-connection.ts';
import type { ClientPorts } from './node-link.ts';

/**
 * How long to wait after losing a direct connection before trying a relay. A failover normally finishes within this
 * time.
 */
const RELAY_DELAY_MS = 1500;
const ATTEMPTS_PER_ROUND = 3;
const SEED_ATTEMPT_DELAY_MS = 900;
/** The backoff between attempts to reach a member through a relay while no request needs that member. */
const IDLE_RELAY_BACKOFF = { baseMs: 1000, capMs: 5000, growsFirstDelay: true } as const;
/**
 * The maximum number of times that a relayed link dials its gateway again, in case the gateway is a load balancer that
 * picks the target member next time.
 */
const REDIALS_MAX = 12;

export interface RouteContext {
  /** Returns true if the client may dial the member's advertised address. */
  mayDialAdvertised(): boolean;
  /** Returns the endpoints that may be able to relay a connection to the member, best candidate first. */
  gateways(): readonly string[];
  /** Returns true if the member is a primary or a request is waiting for it. */
  isNeeded(): boolean;
}

type NextRoute = (failures: readonly FailedRoute[]) => Route | null;

export class MemberRoutes {
  /** The endpoint at which the member was last reached without a relay, or null. */
  directEndpoint: string | null = null;
  readonly #address: string;
  readonly #clock: Clock;
  readonly #context: RouteContext;
  readonly #idleBackoff: Backoff;
  #relayFromMs: number = Number.NEGATIVE_INFINITY;
  #idleRelayFromMs: number = Number.NEGATIVE_INFINITY;
  #redialsLeft = 0;

  constructor(address: string, { clock, random }: ClientPorts, context: RouteContext) {
    this.#address = address;
    this.#clock = clock;
    this.#context = context;
    this.#idleBackoff = new Backoff(IDLE_RELAY_BACKOFF, random);
  }

  onLogin(endpoint: string, isRelayed: boolean): void {
    if (!isRelayed) this.directEndpoint = endpoint;
    else if (this.directEndpoint === endpoint) this.directEndpoint = null; // The endpoint is a load balancer.
    this.#relayFromMs = Number.NEGATIVE_INFINITY;
    this.#idleRelayFromMs = Number.NEGATIVE_INFINITY;
    this.#idleBackoff.reset();
    this.#redialsLeft = isRelayed ? REDIALS_MAX : 0;
  }

  /**
   * Records that the connection opened at `endpoint` has broken. If it was a direct connection to the advertised
   * address, relaying is postponed.
   */
  onLost(endpoint: string, isRelayed: boolean): void {
    if (isRelayed || endpoint !== this.#address) return;
    this.#relayFromMs = this.#clock.monotonicMs() + RELAY_DELAY_MS;
    this.#idleRelayFromMs = Number.POSITIVE_INFINITY;
  }

  /** Returns the endpoints that may lead to the member without a relay. */
  directEndpoints(): string[] {
    const advertised = this.#context.mayDialAdvertised() ? [this.#address] : [];
    return [...new Set([...(this.directEndpoint === null ? [] : [this.directEndpoint]), ...advertised])];
  }

  /** True if any route is left that could replace a relayed connection with a direct one. */
  get mayBecomeDirect(): boolean {
    return this.#redialsLeft > 0 || this.directEndpoints().length > 0;
  }

  /**
   * Returns the routes for one round of attempts to replace a relayed connection, which was opened at `gateway`, with a
   * direct one. The gateway is dialled again only if requests need the member, and only a limited number of times,
   * because it may always lead to the same node.
   */
  directRound(gateway: string): NextRoute {
    const direct = this.directEndpoints();
    let redials = 0;
    return (failures) => {
      const endpoint = direct.shift();
      if (endpoint !== undefined) return { endpoint };
      if (redials === ATTEMPTS_PER_ROUND || this.#redialsLeft === 0 || !this.#context.isNeeded()) return null;
      if (failures.some(({ kind, route }) => kind === 'unreachable' && route.endpoint === gateway)) return null;
      redials += 1;
      this.#redialsLeft -= 1;
      return { endpoint: gateway };
    };
  }

  /**
   * Returns a function that yields the routes for one round of connection attempts: direct routes first, then relays.
   */
  round(): NextRoute {
    const direct = this.directEndpoints();
    let gateways: readonly string[] | null = null;
    const relayRoutes: Route[] = [];
    return (failures) => {
      const endpoint = direct.shift();
      if (endpoint !== undefined)
        return endpoint === this.#address ? { endpoint } : { endpoint, target: this.#address };
      if (relayRoutes.length === ATTEMPTS_PER_ROUND || failures.some((failure) => this.#isFinal(failure))) return null;
      if (gateways === null && !this.#claimRelayRound()) return null;
      // When a gateway stops, all its clients reconnect together. Extra logins would delay those that requests wait for.
      const isPending = failures.filter(({ route }) => relayRoutes.includes(route)).length < relayRoutes.length;
      if (isPending && !this.#context.isNeeded()) return null;
      gateways ??= this.#context.gateways();
      const [gateway, ...others] = gateways.filter((one) => !failures.some((failure) => rulesOut(failure, one)));
      if (gateway === undefined) return null;
      // The same endpoint may be tried again, because a load balancer chooses another node each time.
      gateways = [...others, gateway];
      const route = { endpoint: gateway, target: this.#address };
      relayRoutes.push(route);
      return route;
    };
  }

  /**
   * Returns the routes for one round of attempts to connect to a seed endpoint, whose node is not known yet. If an
   * attempt hangs, another starts in parallel, because a load balancer may have chosen a frozen node.
   */
  seedRound(): NextRoute {
    let attempts = 0;
    let nextAtMs = Number.NEGATIVE_INFINITY;
    return (failures) => {
      const nowMs = this.#clock.monotonicMs();
      if (failures.length > 0 || attempts === ATTEMPTS_PER_ROUND || nowMs < nextAtMs) return null;
      attempts += 1;
      nextAtMs = nowMs + SEED_ATTEMPT_DELAY_MS;
      return { endpoint: this.#address };
    };
  }

  /**
   * Returns true if the member itself rejected the client on a direct connection. It would reject a relayed connection
   * too.
   */
  #isFinal({ kind, route }: FailedRoute): boolean {
    return kind === 'refused' && route.target === undefined && route.endpoint === this.directEndpoint;
  }

  /** Returns true if this round of connection attempts may use relays, and if so advances the relay backoff. */
  #claimRelayRound(): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < this.#relayFromMs || (nowMs < this.#idleRelayFromMs && !this.#context.isNeeded())) return false;
    this.#idleRelayFromMs = Math.max(this.#idleRelayFromMs, nowMs + this.#idleBackoff.next());
    return true;
  }
}

/**
 * Returns true if a failed attempt shows that `gateway` cannot relay. A dropped login or a stopping node does not,
 * because the gateway may be a load balancer with other nodes behind it.
 */
function rulesOut({ route, kind, error }: FailedRoute, gateway: string): boolean {
  return route.endpoint === gateway && route.target !== undefined && kind !== 'dropped' && error.code !== 'KV_STOPPING';
}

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

/**
 * One round of attempts to reach a node. The routes are tried in order. The next one starts as soon as the previous one
 * has failed, or while it is still pending if it is slow, because an unreachable address often drops packets instead of
 * rejecting them.
 */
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

  /** Ends the round as failed, without waiting for the pending attempts. */
  giveUp(): void {
    this.cancel();
    this.#plan.onFailed(this.#failures);
  }

  cancel(): void {
    this.#timer?.cancel();
    for (const connection of this.#attempts) connection.abandon();
    this.#attempts.clear();
  }
}
