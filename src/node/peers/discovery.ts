/**
 * Finds other nodes where `--join` says, while somebody is missing: no commander is heard, or a member is down. It brings
 * addresses, never facts: who is there a login tells, and the link is made to the address by which that node calls itself.
 *
 *     names, groups ─► addresses ─► who is there? ─► of one cluster: a link to each; of several: to none
 *
 * Nobody is given up because of an answer, and nothing found here founds a cluster.
 */
import { isLoopback, parseAddress } from '../../base/address.ts';
import type { JoinSource } from '../../base/join-source.ts';
import type { Address } from '../../base/ports.ts';
import { NO_MEMBER } from '../../cluster/cluster-map.ts';
import type { Connections } from '../connection/connections.ts';
import type { NodeContext } from '../context.ts';
import { CANDIDATES_MAX, type Candidate, Candidates } from './candidates.ts';
import { MulticastSearch } from './multicast-search.ts';
import type { Peer } from './peer.ts';
import { type Answer, whoIsAt } from './probe.ts';

/** After the first round; each is twice as far from the one before, up to the last. */
const FIRST_PAUSE_MS = 1000;
const LAST_PAUSE_MS = 30_000;
/** A round waits so long for names; what comes later is for the next one. */
const NAMES_MS = 5000;
/** A commander says something ten times a second. */
const NO_COMMANDER_MS = 1000;
/** Who was found, is no member and cannot be reached for so long is not dialled any more. */
const GIVEN_UP_MS = 30_000;
/** Of what went wrong, as many are told. */
const TROUBLES_TOLD = 5;

/** The links that there are. */
export interface FoundLinks {
  get(address: string): Peer | null;
  to(address: string): Peer;
  /** The node there does not know of this one. */
  toUnaware(address: string): void;
  forget(address: string): void;
}

interface Found extends Answer {
  /** Where it was asked. */
  readonly at: Candidate;
}

export class Discovery {
  readonly #context: NodeContext;
  readonly #connections: Connections;
  readonly #links: FoundLinks;
  readonly #ask: typeof whoIsAt;
  readonly #sources: readonly JoinSource[];
  /** By source. */
  readonly #groups: ReadonlyMap<JoinSource, MulticastSearch>;
  readonly #candidates = new Candidates();
  /** Names of nodes that are dialled because they were found, and since when. */
  readonly #dialled = new Map<string, number>();
  /** By source or address, what is wrong there. */
  readonly #troubles = new Map<string, string>();
  #round = 0;
  #isAsking = false;
  #pauseMs = FIRST_PAUSE_MS;
  #askAtMs = Number.NEGATIVE_INFINITY;
  #listenAtMs = Number.NEGATIVE_INFINITY;
  #isStopped = false;

  constructor(context: NodeContext, connections: Connections, links: FoundLinks, ask: typeof whoIsAt = whoIsAt) {
    this.#ask = ask;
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
    if (this.#sources.length === 0 || this.#isStopped || this.#isAsking) return;
    const { nowMs } = this.#context;
    this.#listen(nowMs);
    if (!this.#isSomebodyMissing) {
      this.#pauseMs = FIRST_PAUSE_MS;
      this.#askAtMs = nowMs;
    } else if (nowMs >= this.#askAtMs) {
      this.#isAsking = true;
      void this.#look().then(() => {
        this.#isAsking = false;
        this.#askAtMs = this.#context.nowMs + this.#pauseMs;
        this.#pauseMs = Math.min(2 * this.#pauseMs, LAST_PAUSE_MS);
      });
    }
  }

  stop(): void {
    this.#isStopped = true;
    for (const group of this.#groups.values()) group.stop();
  }

  /** Others are answered also while this node misses nobody. */
  #listen(nowMs: number): void {
    if (nowMs < this.#listenAtMs) return;
    this.#listenAtMs = nowMs + LAST_PAUSE_MS;
    for (const group of this.#groups.values()) group.listen().catch(() => undefined); // a question tells why
  }

  get #isSomebodyMissing(): boolean {
    const { clusterMap, control, nowMs } = this.#context;
    if (clusterMap === null || nowMs - control.commanderHeardMs > NO_COMMANDER_MS) return true;
    return clusterMap.members.some((member) => member?.health === 'down');
  }

  async #look(): Promise<void> {
    this.#round += 1;
    this.#troubles.clear();
    this.#giveUp();
    await this.#addresses();
    if (this.#candidates.isOverfull)
      this.#troubles.set('', `more than ${CANDIDATES_MAX} addresses; the rest is left out`);
    const open = this.#candidates.all.filter(({ name }) => !this.#isLinked(name));
    const found = await Promise.all(open.map((candidate) => this.#whoIsAt(candidate)));
    if (this.#isStopped) return;
    this.#take(found.filter((one) => one !== null));
    this.#tell();
  }

  // ── addresses ──

  /** Of all sources, as far as they answer in time. */
  #addresses(): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#context.ports.timers.after(NAMES_MS, resolve);
      void Promise.all(this.#sources.map((source) => this.#addressesFrom(source, this.#round))).then(() => {
        timer.cancel();
        resolve();
      });
    });
  }

  async #addressesFrom(source: JoinSource, round: number): Promise<void> {
    try {
      const addresses = await this.#addressesOf(source);
      if (addresses.length === 0) this.#troubles.set(source.text, 'leads to no address');
      for (const address of addresses) this.#candidates.add(address, round);
    } catch (error) {
      this.#troubles.set(source.text, (error as Error).message);
    }
  }

  async #addressesOf(source: JoinSource): Promise<readonly Address[]> {
    if (source.kind === 'address') return [source.address];
    if (source.kind === 'multicast') return (this.#groups.get(source) as MulticastSearch).addresses();
    const { lookUps } = this.#context.ports;
    if (lookUps === undefined) throw new Error('there is no way to look up names here');
    if (source.kind === 'srv') return lookUps.services(source.name);
    const hosts = await lookUps.hosts(source.name);
    return hosts.map((host) => ({ host, port: source.port, foundAs: source.name }));
  }

  // ── who is there ──

  #isLinked(name: string): boolean {
    return name !== '' && (this.#links.get(name)?.control ?? null) !== null;
  }

  async #whoIsAt(at: Candidate): Promise<Found | null> {
    try {
      const answer = await this.#ask(at.address, this.#context, this.#connections);
      at.name = answer.address;
      return { ...answer, at };
    } catch (error) {
      this.#troubles.set(at.text, (error as Error).message);
      return null;
    }
  }

  #take(answers: readonly Found[]): void {
    const { clusterId: ours } = this.#context.identity;
    const others = answers.filter((one) => this.#isOther(one));
    const clusters = new Set(others.map(({ clusterId }) => clusterId).filter((id) => id !== ''));
    if (ours === '' && clusters.size > 1) return this.#toldApart(others);
    for (const one of others) {
      if (ours === '' || one.clusterId === ours) this.#link(one);
      else if (one.clusterId !== '') this.#foreign(one, ours);
    }
  }

  /** Not this node itself, and of an address that leads to it from here. */
  #isOther({ at, address, nodeId }: Found): boolean {
    const { identity } = this.#context;
    if (address === identity.address) {
      const text = `calls itself ${address}, as this node does; give each its own --advertise`;
      if (nodeId !== identity.nodeId) this.#troubles.set(at.text, text);
      return false;
    }
    const own = parseAddress(address);
    if (own !== null && (isLoopback(at.address.host) || !isLoopback(own.host))) return true;
    const fix = `restart that node with --advertise ${at.text}`;
    this.#troubles.set(at.text, `advertises ${address}, which other machines cannot reach; ${fix}`);
    return false;
  }

  #toldApart(answers: readonly Found[]): void {
    const members = answers.filter(({ clusterId }) => clusterId !== '');
    const list = members.map(({ address, clusterId }) => `${address} belongs to ${clusterId}`).join(', ');
    this.#troubles.set('', `two clusters were found, and this node joins neither: ${list}; check --join`);
  }

  #foreign({ at, address, clusterId }: Found, ours: string): void {
    this.#troubles.set(
      at.text,
      `${address} belongs to the cluster ${clusterId}, this node to ${ours}; it is left alone`,
    );
  }

  #link({ at, address, clusterId }: Found): void {
    if (this.#isLinked(address)) return;
    try {
      if (clusterId === '') this.#links.to(address);
      else this.#links.toUnaware(address);
      if (!this.#dialled.has(address)) this.#dialled.set(address, this.#context.nowMs);
    } catch (error) {
      this.#troubles.set(at.text, (error as Error).message);
    }
  }

  /** Members stay: they are dialled for as long as the cluster map names them. */
  #giveUp(): void {
    const { nowMs, settings } = this.#context;
    for (const [address, sinceMs] of this.#dialled) {
      const peer = this.#links.get(address);
      const isOpen = peer !== null && peer.control === null && peer.slot === NO_MEMBER;
      if (isOpen && nowMs - Math.max(sinceMs, peer.lostAtMs) < GIVEN_UP_MS) continue;
      if (isOpen && !settings.members.includes(address)) this.#links.forget(address);
      if (isOpen || peer === null) this.#dialled.delete(address);
    }
  }

  /** Once, until it is something else. */
  #tell(): void {
    const told = [...this.#troubles].sort().map(([where, what]) => (where === '' ? what : `${where}: ${what}`));
    const more = told.length - TROUBLES_TOLD;
    const report = [...told.slice(0, TROUBLES_TOLD), ...(more > 0 ? [`and ${more} more`] : [])].join('; ');
    const { control, log } = this.#context;
    if (report === control.searchReport) return;
    control.searchReport = report;
    if (report !== '') log.write('info', 'looking for other nodes', { report });
  }
}
