/**
 * Discovers other nodes through the `--join` sources while the node has no contact with a commander or a member is
 * down.
 *
 *     DNS names, multicast groups ─► addresses ─► probe each ─► one cluster: connect to all; several: connect to none
 *
 * Discovery only supplies addresses. A node's identity comes from its login, and the connection is made to the address
 * that the node advertises. Discovery results never remove a member or bootstrap a cluster by themselves.
 */

import { isLoopback, parseAddress } from '../../base/address.ts';
import type { JoinSource } from '../../base/join-source.ts';
import type { Address } from '../../base/ports.ts';
import { NO_MEMBER } from '../../cluster/cluster-map.ts';
import { KeyvalError } from '../../errors.ts';
import { isFromOldNode } from '../../protocol/error-texts.ts';
import type { Connections } from '../connection/connections.ts';
import type { NodeContext } from '../context.ts';
import { CANDIDATES_MAX, type Candidate, Candidates } from './candidates.ts';
import type { Links } from './links.ts';
import { MulticastSearch } from './multicast-search.ts';
import { type ProbeReply, probeAddress } from './probe.ts';

/** The pause after the first discovery round. It doubles after each round, up to `LAST_PAUSE_MS`. */
const FIRST_PAUSE_MS = 1000;
const LAST_PAUSE_MS = 30_000;
/** How long a round waits for name lookups. Later results are used in the next round. */
const LOOKUP_TIMEOUT_MS = 5000;
/** Discovery starts after this long without a message from the commander, which normally sends ten per second. */
const NO_COMMANDER_MS = 1000;
/** A discovered node that is not a member is no longer dialed after it has been unreachable for this long. */
const GIVEN_UP_MS = 30_000;
/** The maximum number of problems listed in the discovery report. */
const PROBLEMS_REPORTED_MAX = 5;

interface Found extends ProbeReply {
  /** The candidate address at which the node was probed. */
  readonly at: Candidate;
}

export class Discovery {
  readonly #context: NodeContext;
  readonly #connections: Connections;
  readonly #links: Links;
  readonly #probeAddress: typeof probeAddress;
  readonly #sources: readonly JoinSource[];
  /** The multicast search for each multicast `--join` source. */
  readonly #groups: ReadonlyMap<JoinSource, MulticastSearch>;
  readonly #candidates = new Candidates();
  /** The addresses that are being dialed because discovery found them, with the time at which dialing started. */
  readonly #dialled = new Map<string, number>();
  /** The problems found in the current round, by source or address. */
  readonly #problems = new Map<string, string>();
  /** The rejections of the current round's probes by nodes that are too old, by address. */
  readonly #oldNodes = new Map<string, KeyvalError>();
  #round = 0;
  #isSearching = false;
  #pauseMs = FIRST_PAUSE_MS;
  #askAtMs = Number.NEGATIVE_INFINITY;
  #listenAtMs = Number.NEGATIVE_INFINITY;
  #isStopped = false;

  constructor(context: NodeContext, connections: Connections, links: Links, ask: typeof probeAddress = probeAddress) {
    this.#probeAddress = ask;
    this.#context = context;
    this.#connections = connections;
    this.#links = links;
    this.#sources = context.settings.joins ?? [];
    this.#groups = new Map(
      this.#sources.flatMap((source) =>
        source.kind === 'multicast' ? [[source, new MulticastSearch(context, source.group)]] : [],
      ),
    );
  }

  tick(): void {
    if (this.#sources.length === 0 || this.#isStopped || this.#isSearching) return;
    const { nowMs } = this.#context;
    this.#listen(nowMs);
    if (!this.#needsDiscovery) {
      this.#pauseMs = FIRST_PAUSE_MS;
      this.#askAtMs = nowMs;
    } else if (nowMs >= this.#askAtMs) {
      this.#isSearching = true;
      void this.#runRound().then(() => {
        this.#isSearching = false;
        this.#askAtMs = this.#context.nowMs + this.#pauseMs;
        this.#pauseMs = Math.min(2 * this.#pauseMs, LAST_PAUSE_MS);
      });
    }
  }

  stop(): void {
    this.#isStopped = true;
    for (const group of this.#groups.values()) group.stop();
  }

  /** Joins the multicast groups, so that this node replies to other nodes even while it is not searching itself. */
  #listen(nowMs: number): void {
    if (nowMs < this.#listenAtMs) return;
    this.#listenAtMs = nowMs + LAST_PAUSE_MS;
    // The next search reports the error.
    for (const group of this.#groups.values()) group.listen().catch(() => undefined);
  }

  get #needsDiscovery(): boolean {
    const { clusterMap, control, nowMs } = this.#context;
    if (clusterMap === null || nowMs - control.commanderHeardMs > NO_COMMANDER_MS) return true;
    return clusterMap.members.some((member) => member?.health === 'down');
  }

  async #runRound(): Promise<void> {
    this.#round += 1;
    this.#problems.clear();
    this.#oldNodes.clear();
    this.#forgetUnreachable();
    await this.#addresses();
    if (this.#candidates.isOverfull)
      this.#problems.set('', `more than ${CANDIDATES_MAX} addresses; the rest are ignored`);
    const open = this.#candidates.all.filter(({ name }) => !this.#isLinked(name));
    const found = await Promise.all(open.map((candidate) => this.#probe(candidate)));
    if (this.#isStopped) return;
    this.#handleProbeResults(found.filter((one) => one !== null));
    this.#publishReport();
  }

  // ── addresses ──

  /** Collects candidate addresses from all sources that respond in time. */
  #addresses(): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#context.ports.timers.after(LOOKUP_TIMEOUT_MS, resolve);
      void Promise.all(this.#sources.map((source) => this.#addressesFrom(source, this.#round))).then(() => {
        timer.cancel();
        resolve();
      });
    });
  }

  async #addressesFrom(source: JoinSource, round: number): Promise<void> {
    try {
      const addresses = await this.#addressesOf(source);
      if (addresses.length === 0) this.#problems.set(source.text, 'resolves to no addresses');
      for (const address of addresses) this.#candidates.add(address, round);
    } catch (error) {
      this.#problems.set(source.text, (error as Error).message);
    }
  }

  async #addressesOf(source: JoinSource): Promise<readonly Address[]> {
    if (source.kind === 'address') return [source.address];
    if (source.kind === 'multicast') return (this.#groups.get(source) as MulticastSearch).addresses();
    const { lookUps } = this.#context.ports;
    if (lookUps === undefined) throw new Error('DNS lookups are not available in this environment');
    if (source.kind === 'srv') return lookUps.services(source.name);
    const hosts = await lookUps.hosts(source.name);
    return hosts.map((host) => ({ host, port: source.port, foundAs: source.name }));
  }

  // ── probing ──

  #isLinked(name: string): boolean {
    return name !== '' && (this.#links.get(name)?.control ?? null) !== null;
  }

  async #probe(at: Candidate): Promise<Found | null> {
    try {
      const reply = await this.#probeAddress(at.address, this.#context, this.#connections);
      at.name = reply.address;
      return { ...reply, at };
    } catch (error) {
      this.#problems.set(at.text, (error as Error).message);
      if (error instanceof KeyvalError && isFromOldNode(error)) this.#oldNodes.set(at.text, error);
      return null;
    }
  }

  #handleProbeResults(replies: readonly Found[]): void {
    const { control, identity } = this.#context;
    const ours = identity.clusterId;
    const others = replies.filter((one) => this.#isOther(one));
    const clusters = new Set(others.map(({ clusterId }) => clusterId).filter((id) => id !== ''));
    // Old nodes that are the only cluster in sight must stop this node, or it could bootstrap a second one (H38).
    if (clusters.size === 0 && ours === '' && this.#oldNodes.size > 0 && control.peers.clusters.length === 0)
      for (const [address, rejection] of this.#oldNodes) control.dialFailed(address, rejection);
    if (ours === '' && clusters.size > 1) return this.#reportMultipleClusters(others);
    for (const one of others) {
      if (ours === '' || one.clusterId === ours) this.#link(one);
      else if (one.clusterId !== '') this.#reportForeignCluster(one, ours);
    }
  }

  /** Returns true if the probed node is not this node and advertises an address that is reachable from here. */
  #isOther({ at, address, nodeId }: Found): boolean {
    const { identity } = this.#context;
    if (address === identity.address) {
      const text = `advertises ${address}, the same address as this node; give each node its own --advertise`;
      if (nodeId !== identity.nodeId) this.#problems.set(at.text, text);
      return false;
    }
    const own = parseAddress(address);
    if (own !== null && (isLoopback(at.address.host) || !isLoopback(own.host))) return true;
    const fix = `restart that node with --advertise ${at.text}`;
    this.#problems.set(at.text, `advertises ${address}, which other machines cannot reach; ${fix}`);
    return false;
  }

  #reportMultipleClusters(replies: readonly Found[]): void {
    const members = replies.filter(({ clusterId }) => clusterId !== '');
    const list = members.map(({ address, clusterId }) => `${address} belongs to ${clusterId}`).join(', ');
    this.#problems.set('', `two clusters were found, and this node joins neither: ${list}; check --join`);
  }

  #reportForeignCluster({ at, address, clusterId }: Found, ours: string): void {
    this.#problems.set(
      at.text,
      `${address} is ignored because it belongs to cluster ${clusterId}, but this node belongs to ${ours}`,
    );
  }

  #link({ at, address, clusterId }: Found): void {
    if (this.#isLinked(address)) return;
    try {
      if (clusterId === '') this.#links.to(address);
      else this.#links.toUnaware(address);
      if (!this.#dialled.has(address)) this.#dialled.set(address, this.#context.nowMs);
    } catch (error) {
      this.#problems.set(at.text, (error as Error).message);
    }
  }

  /**
   * Stops dialing discovered nodes that have been unreachable for too long. Members are dialed for as long as they are
   * in the cluster map.
   */
  #forgetUnreachable(): void {
    const { nowMs, settings } = this.#context;
    for (const [address, sinceMs] of this.#dialled) {
      const peer = this.#links.get(address);
      const isOpen = peer !== null && peer.control === null && peer.slot === NO_MEMBER;
      if (isOpen && nowMs - Math.max(sinceMs, peer.lostAtMs) < GIVEN_UP_MS) continue;
      if (isOpen && !settings.members.includes(address)) this.#links.forget(address);
      if (isOpen || peer === null) this.#dialled.delete(address);
    }
  }

  /** Publishes and logs the discovery report if it has changed. */
  #publishReport(): void {
    const lines = [...this.#problems].sort().map(([where, what]) => (where === '' ? what : `${where}: ${what}`));
    const more = lines.length - PROBLEMS_REPORTED_MAX;
    const report = [...lines.slice(0, PROBLEMS_REPORTED_MAX), ...(more > 0 ? [`and ${more} more`] : [])].join('; ');
    const { control, log } = this.#context;
    if (report === control.searchReport) return;
    control.searchReport = report;
    if (report !== '') log.write('info', 'looking for other nodes', { report });
  }
}
