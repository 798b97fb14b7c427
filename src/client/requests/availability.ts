/**
 * Tracks since when the cluster and each of its partitions have been unavailable to a client. An interruption that has
 * lasted longer than a failover is an outage, in which requests that fail fast are not sent or retried (R28).
 *
 * The client probes each primary with the renewal of a session that does not exist. The reply lists the partitions that
 * the node does not serve, for example while it loads them, has too few replicas or stops.
 *
 * A pause of the process restarts the time, because the cluster may have recovered and then started a failover. The
 * exception is an outage that no failover resembles: most members were down before the pause, and still are.
 */
import { smallestOf } from '../../base/arrays.ts';
import { OmitFlag, ReadsFlag } from '../../protocol/client-codec.ts';
import { ROUND_TRIP_MS_MAX } from '../../protocol/limits.ts';
import { GETK, KEEP } from '../../protocol/opcode.ts';
import { decodeKeepReply, keepBody } from '../connection/keep-codec.ts';
import type { LinkSet } from '../connection/link-set.ts';
import type { ClientPorts, NodeLink } from '../connection/node-link.ts';
import { Shape } from '../connection/reply-decoders.ts';
import type { Router } from '../connection/router.ts';
import type { SilenceChecks } from '../connection/silence-watch.ts';
import { Operation } from './operation.ts';
import type { Session } from './session.ts';

/** An interruption that lasts this long is an outage and not a failover. */
export const OUTAGE_MS = 2500;
/** The number of round trips that a failover, or a connection and its first lock, can take. */
const ALLOWED_ROUND_TRIPS = 10;
/** The longest round trip that the fixed timeouts already allow for. */
const COVERED_ROUND_TRIP_MS = 100;
/** The interval between probes of a primary that serves all its partitions. Any other is probed at each check. */
const PROBE_MS = 400;
/** A primary fails at some time between two probes, on average this long after its last reply. */
const HALF_PROBE_MS = PROBE_MS / 2;
/** The time after a pause in which earlier connection attempts can finish. Their packets may have been dropped. */
const OUTDATED_SEARCH_MS = 500;
const NEVER = Number.POSITIVE_INFINITY;

export interface AvailabilityParts {
  readonly ports: Pick<ClientPorts, 'clock'>;
  readonly silence: SilenceChecks;
  readonly router: Router;
  readonly links: LinkSet;
  readonly session: Session;
  /** Sends a request that has no deadline and does not keep the process alive. */
  send(probe: Operation): void;
  onConnectedChange(isConnected: boolean): void;
  /** Called at each check during an outage of any partition, because requests may have become blocked. */
  onOutage(): void;
}

/** The results of the availability probes on one connection. */
interface Probes {
  sentAtMs: number;
  repliedAtMs: number;
  /** The time at which the last probe that has ended was sent. */
  currentAsOfMs: number;
  pending: Operation | null;
  /** The partitions that the node served at the last reply, and that have been routed to it ever since. */
  served: Set<number>;
}

export class Availability {
  /** True while a node is connected and has not been silent for as long as an outage. */
  isConnected = false;
  /** The time to add to the client's default timeouts if even the nearest node is far away. It is 0 on a LAN. */
  allowanceMs = 0;
  readonly #parts: AvailabilityParts;
  readonly #probes: Map<NodeLink | null, Probes> = new Map();
  /** The time since which no node has responded. */
  #unreachableSinceMs: number;
  /** For each partition, the last time at which a primary was known to serve it. */
  #servedAtMs: Float64Array = new Float64Array(0);
  /** The version of the last routing table, and the last primary that a table has named for each partition. */
  #tableVersion = 0;
  readonly #primaries: Map<number, { link: NodeLink; sinceMs: number }> = new Map();
  #stopChecks: (() => void) | null = null;
  /** The shortest round trip to any node so far. */
  #roundTripMs: number = ROUND_TRIP_MS_MAX;
  #isStopped = false;
  #checkedAtMs = 0;
  /** The end of the last pause of the process, as of the last check. */
  #resumedAtMs: number = -NEVER;
  /** How long most members have been down with no change of routes or connections, not counting pauses. */
  #majorityDownMs = 0;
  /** True if the outage from before the last pause is known to continue. */
  #isOutageConfirmed = false;

  constructor(parts: AvailabilityParts) {
    this.#parts = parts;
    this.#unreachableSinceMs = parts.ports.clock.monotonicMs();
  }

  /** Starts the periodic checks. Without them, the client notices only that connections open and close. */
  monitor(): void {
    if (this.#stopChecks !== null || this.#isStopped) return;
    // Without the checks, the end of a silence goes unnoticed.
    if ([...this.#parts.links].some((link) => link.up && !link.isSilent)) this.#unreachableSinceMs = NEVER;
    this.#checkedAtMs = this.#now();
    this.#stopChecks = this.#parts.silence.listen((nowMs) => this.#onCheck(nowMs), false);
  }

  stop(): void {
    this.#isStopped = true;
    this.#stopChecks?.();
    this.#stopChecks = null;
    this.#setConnected(false);
  }

  #onCheck(nowMs: number): void {
    this.#reviewPause(nowMs);
    this.#update(nowMs);
    const failedAtMs = Math.min(this.#unreachableSinceMs, smallestOf(this.#servedAtMs) + HALF_PROBE_MS);
    if (this.#isOutage(failedAtMs, nowMs)) this.#parts.onOutage();
  }

  /** Has the links try again after a pause of the process, and decides whether an outage has outlasted the pause. */
  #reviewPause(nowMs: number): void {
    const { router } = this.#parts;
    const links = [...this.#parts.links];
    const resumedAtMs = this.#findEndOfPause(nowMs);
    for (const link of links) {
      if (resumedAtMs !== this.#resumedAtMs) link.onProcessResumed();
      else if (nowMs - resumedAtMs >= OUTDATED_SEARCH_MS + this.allowanceMs) link.endOutdatedSearch();
    }
    const members = router.known ? router.links : links;
    if (2 * members.filter(({ up }) => up).length < members.length)
      this.#majorityDownMs += nowMs - Math.max(this.#checkedAtMs, resumedAtMs);
    this.#checkedAtMs = nowMs;
    this.#resumedAtMs = resumedAtMs;
    this.#isOutageConfirmed =
      this.#majorityDownMs >= OUTAGE_MS + this.allowanceMs && links.every((link) => this.#isObservedSincePause(link));
  }

  #isObservedSincePause(link: NodeLink): boolean {
    if (!link.up) return link.isStillDown;
    return (this.#probes.get(link)?.currentAsOfMs ?? link.lastReceivedAtMs) >= this.#resumedAtMs;
  }

  /**
   * Returns the end of the last pause. The checks miss one before their start, or one that stops the monotonic clock.
   */
  #findEndOfPause(nowMs: number): number {
    const { silence, session } = this.#parts;
    return Math.max(silence.resumedAtMs(nowMs), this.#stopChecks === null ? -NEVER : session.pauses.resumedAtMs);
  }

  #now(): number {
    return this.#parts.ports.clock.monotonicMs();
  }

  #isOutage(sinceMs: number, nowMs: number): boolean {
    const resumedAtMs = this.#findEndOfPause(nowMs);
    const countsPause = this.#isOutageConfirmed && resumedAtMs === this.#resumedAtMs;
    return nowMs - (countsPause ? sinceMs : Math.max(sinceMs, resumedAtMs)) >= OUTAGE_MS + this.allowanceMs;
  }

  /** Call this when the routing table has changed, or with the link whose connection has opened or closed. */
  onRoutesChanged(link: NodeLink | null): void {
    if (this.#isStopped) return;
    this.#probes.delete(link);
    this.#majorityDownMs = 0;
    this.#isOutageConfirmed = false;
    if (link?.up) this.#onRoundTrip(link.roundTripMs);
    this.#update(this.#now());
  }

  #onRoundTrip(tookMs: number): void {
    this.#roundTripMs = Math.min(this.#roundTripMs, Math.ceil(tookMs));
    this.allowanceMs = ALLOWED_ROUND_TRIPS * Math.max(0, this.#roundTripMs - COVERED_ROUND_TRIP_MS);
  }

  #update(nowMs: number): void {
    const { router, links } = this.#parts;
    // If all endpoints of a new client have failed, there is no failover to wait for.
    if (!router.known && [...links].every(({ lastError }) => lastError !== null))
      this.#unreachableSinceMs = Number.NEGATIVE_INFINITY;
    if (this.#stopChecks !== null) this.#updatePartitions(nowMs);
    const connected = [...links].filter(({ up }) => up);
    const isAnyResponsive = connected.some((link) => !link.isSilent || link.silentMs === 0);
    const silentSinceMs = connected.length === 0 ? nowMs : nowMs - smallestOf(connected.map((link) => link.silentMs));
    // When the first node responds again, the others are probably back too.
    if (isAnyResponsive && this.#stopChecks !== null && this.#isOutage(this.#unreachableSinceMs, nowMs))
      for (const link of links) link.redial();
    this.#unreachableSinceMs = isAnyResponsive ? NEVER : Math.min(this.#unreachableSinceMs, silentSinceMs);
    const staysConnected = this.isConnected && connected.length > 0 && !this.#isOutage(this.#unreachableSinceMs, nowMs);
    this.#setConnected(isAnyResponsive || staysConnected);
  }

  #setConnected(isConnected: boolean): void {
    if (isConnected === this.isConnected) return;
    this.isConnected = isConnected;
    this.#parts.onConnectedChange(isConnected);
  }

  #updatePartitions(nowMs: number): void {
    const { router } = this.#parts;
    if (this.#servedAtMs.length !== router.partitions) {
      // The calls that follow a client's first connection must not fail before it has reached and probed the primaries.
      const startMs = Math.max(Math.min(this.#unreachableSinceMs, nowMs), nowMs - OUTAGE_MS + PROBE_MS);
      this.#servedAtMs = new Float64Array(router.partitions).fill(startMs);
    }
    if (router.version !== this.#tableVersion) this.#onNewTable(nowMs);
    const routes = Map.groupBy(this.#servedAtMs.keys(), (partition) => router.linkOf(partition));
    for (const link of this.#probes.keys()) if (!routes.has(link)) this.#probes.delete(link);
    for (const [link, partitions] of routes) if (link?.up) this.#updatePrimary(link, partitions, nowMs);
  }

  /** Counts a primary's brief stay on a node as service, because all probes may have fallen into the handovers. */
  #onNewTable(nowMs: number): void {
    const { router } = this.#parts;
    this.#tableVersion = router.version;
    for (const partition of this.#servedAtMs.keys()) {
      const previous = this.#primaries.get(partition);
      const primary = router.linkOf(partition);
      if (primary === null || primary === previous?.link) continue;
      this.#primaries.set(partition, { link: primary, sinceMs: previous === undefined ? -NEVER : nowMs });
      const wasBrief = previous?.link.up && nowMs - previous.sinceMs < OUTAGE_MS + this.allowanceMs;
      if (wasBrief && !this.#hasOutage(partition, nowMs)) this.#servedAtMs[partition] = nowMs;
    }
  }

  #hasOutage(partition: number, nowMs: number): boolean {
    return this.#isOutage((this.#servedAtMs[partition] ?? NEVER) + HALF_PROBE_MS, nowMs);
  }

  #updatePrimary(link: NodeLink, partitions: readonly number[], nowMs: number): void {
    const probes: Probes = this.#probes.get(link) ?? {
      sentAtMs: -NEVER,
      repliedAtMs: -NEVER,
      currentAsOfMs: -NEVER,
      pending: null,
      served: new Set(),
    };
    this.#probes.set(link, probes);
    for (const partition of probes.served)
      if (this.#parts.router.linkOf(partition) !== link) probes.served.delete(partition);
    // A probe can be queued behind other traffic, so the last reply holds for as long as the node sends anything, and
    // no outage starts merely because the next reply is late.
    const aliveAtMs = link.aliveAtMs(nowMs);
    const isQueued = probes.pending?.lastError === null && aliveAtMs - probes.sentAtMs > PROBE_MS + link.roundTripMs;
    for (const partition of partitions) {
      const servedAtMs = this.#servedAtMs[partition] as number;
      if (probes.served.has(partition)) this.#servedAtMs[partition] = Math.max(servedAtMs, aliveAtMs);
      else if (isQueued && !this.#hasOutage(partition, nowMs))
        this.#servedAtMs[partition] = Math.max(servedAtMs, aliveAtMs - PROBE_MS);
    }
    const isDue = probes.served.size < partitions.length || nowMs - probes.sentAtMs >= PROBE_MS;
    if (isDue && probes.pending === null) this.#probe(link, partitions, probes, nowMs);
  }

  #probe(link: NodeLink, partitions: readonly number[], probes: Probes, nowMs: number): void {
    const settle = (isServed: (partition: number) => boolean): void => {
      for (const partition of partitions) {
        const servedAtMs = this.#servedAtMs[partition] as number;
        const isPrimary = this.#probes.get(link) === probes && this.#parts.router.linkOf(partition) === link;
        if (isServed(partition)) {
          probes.served.add(partition);
          this.#servedAtMs[partition] = link.lastReceivedAtMs;
        } else if (probes.served.delete(partition) && isPrimary) {
          // The node has stopped serving at some time since its previous reply, which is old if this probe was queued.
          this.#servedAtMs[partition] = Math.max(probes.repliedAtMs, servedAtMs - PROBE_MS);
        }
      }
      probes.pending = null;
      probes.repliedAtMs = link.lastReceivedAtMs;
      probes.currentAsOfMs = nowMs;
    };
    const onReply = (body: unknown): void => {
      this.#onRoundTrip(link.lastReceivedAtMs - nowMs);
      const { elsewhere } = decodeKeepReply(body as Uint8Array);
      settle((partition) => !elsewhere.has(partition));
    };
    // A node that does not know the cluster's partitions yet rejects the probe.
    const onError = (): void => settle(() => false);
    const probe = new Operation(KEEP, '', null, NEVER, onReply, onError);
    const { id } = this.#parts.session;
    probe.body = keepBody(id.with(-1, ~(id.at(-1) as number)), partitions);
    probe.link = link;
    probe.shape = Shape.raw;
    probes.pending = probe;
    probes.sentAtMs = nowMs;
    this.#parts.send(probe);
  }

  /** Returns true if no node has responded for longer than a failover takes. */
  isUnreachable(): boolean {
    if (this.#isStopped) return true;
    const nowMs = this.#now();
    this.#update(nowMs);
    return this.#isOutage(this.#unreachableSinceMs, nowMs);
  }

  /** Returns true if the node served a partition at its last probe. */
  isServing(link: NodeLink): boolean {
    return [...(this.#probes.get(link)?.served ?? [])].some((id) => this.#parts.router.linkOf(id) === link);
  }

  /** Returns true if no node is known to serve the partition of `operation`, and that is due to an outage. */
  isBlocked(operation: Pick<Operation, 'partition' | 'link' | 'isStale'>): boolean {
    const { partition } = operation;
    if (partition < 0 || !this.#parts.router.known || operation.link !== null || operation.isStale)
      return this.#unreachableSinceMs !== NEVER && this.#isOutage(this.#unreachableSinceMs, this.#now());
    const link = this.#parts.router.linkOf(partition);
    if (this.#probes.get(link)?.served.has(partition) && !link?.isSilent) return false;
    return this.#hasOutage(partition, this.#now());
  }
}

/** The interval between queries. A failover needs no explanation, so a request that can wait also delays the first. */
const QUERY_MS = 1000;

/**
 * Finds out why a partition has no primary. The routing table does not say, and the right advice depends on it: a
 * partition may be waiting for its store, or be lost until an operator restarts it. Any node explains that when it
 * rejects a read.
 */
export class MissingPrimaries {
  readonly #send: (query: Operation) => void;
  readonly #partitions: Map<number, { queryAtMs: number; reason: string | null }> = new Map();

  /** @param send Sends a request that has no deadline and does not keep the process alive. */
  constructor(send: (query: Operation) => void) {
    this.#send = send;
  }

  /** Queries one of `links` about the partition for which `operation` is waiting, unless that was done recently. */
  query({ partition, key, body, failsFast }: Operation, links: readonly NodeLink[], nowMs: number): void {
    const known = this.#partitions.get(partition) ?? { queryAtMs: failsFast ? nowMs : nowMs + QUERY_MS, reason: null };
    this.#partitions.set(partition, known);
    const link = links.find(({ up, isSilent }) => up && !isSilent);
    if (nowMs < known.queryAtMs || body !== null || link === undefined) return;
    known.queryAtMs = nowMs + QUERY_MS;
    const onEnd = (): void => {
      if (query.lastError?.code === 'KV_NO_QUORUM') known.reason = query.lastError.message;
    };
    const query = new Operation(GETK, key, null, Number.POSITIVE_INFINITY, onEnd, onEnd);
    query.flags = ReadsFlag.lease | OmitFlag.any;
    query.shape = Shape.body;
    query.link = link;
    query.once = true;
    this.#send(query);
  }

  /** Returns the message for a request that fails because its partition has no primary. */
  reasonFor(partition: number): string {
    const unknown = `partition ${partition} currently has no primary; 'keyval status' shows why and what to do`;
    return this.#partitions.get(partition)?.reason ?? unknown;
  }

  /** Discards the reasons, because the routing table has changed. */
  clear(): void {
    this.#partitions.clear();
  }
}
