/**
 * Injects one fault, waits for the cluster to recover, and reports the downtime and errors that the workload observed.
 */

import { setTimeout as delay } from 'node:timers/promises';
import type { Prng } from '../../src/base/prng.ts';
import { PROBATION_MS_MAX } from '../../src/cluster/sick-members.ts';
import type { ClusterNode } from '../cluster/cluster-node.ts';
import { poll } from '../until.ts';
import { type Fault, type FaultKind, randomShare } from './faults.ts';
import type { NodeHosts } from './hosts.ts';
import { untilMember, untilRemoved, untilReplicatedOn } from './members.ts';
import { pauseProcess } from './pause.ts';
import { NO_FAULTS } from './relay.ts';
import type { Scene } from './scene.ts';
import { partitionsOf, viewsOf, type WhoIsWho, whoIsWho } from './who-is-who.ts';

/** Describes an injected fault and its effects. */
export interface Incident {
  readonly kind: FaultKind;
  /** The address of the affected node. */
  readonly node: string;
  /** The number of partitions for which the affected node was the primary. */
  readonly primaryOf: number;
  readonly hitCommander: boolean;
  readonly forgot: boolean;
  /**
   * For each partition whose primary was killed, the time from the kill to the first success of a request sent after
   * it, or Infinity if there was none. It is empty for other faults.
   */
  readonly failoversMs: readonly number[];
  /** The longest time for which any partition did not reply, between the fault and the full recovery. */
  readonly longestGapMs: number;
  /** The partition that was silent for `longestGapMs`, and the time from the fault until it replied again. */
  readonly longestGapAt: { readonly partition: number; readonly endMs: number };
  /** The number of requests with an unknown outcome during the incident. */
  readonly unknown: number;
  /** The reason why the cluster did not recover in time, or null if it did. */
  readonly blocker: string | null;
}

const NS_PER_MS = 1e6;
const NO_GAP = { partition: 0, ns: 0, endNs: 0 } as const;
/** After a primary is killed, each of its partitions must serve requests again within this time. */
const FAILOVER_MS_MAX = 15_000;
/** The time limit for all replicas to be in sync again after a fault, and for each step of replacing a node. */
const RECOVERY_MS_MAX = 45_000;
/** The settings of two network faults: `delay` adds latency, and `clog` limits the bandwidth. */
const DELAY = { delayMs: 40, jitterMs: 80 } as const;
const CLOG = { bytesPerSecond: 30_000 } as const;

export class Injector {
  readonly #scene: Scene;
  readonly #random: Prng;
  readonly #spares: NodeHosts[];

  constructor(scene: Scene, random: Prng) {
    this.#scene = scene;
    this.#random = random;
    this.#spares = [...scene.hosts.spares];
  }

  /**
   * Injects a fault and waits for recovery. The cluster must be healthy first, so that the effects of two faults do not
   * mix.
   */
  async inject(fault: Fault): Promise<Incident> {
    const { load } = this.#scene;
    const before = await whoIsWho(this.#scene.client);
    const node = this.#target(fault, before);
    const led = partitionsOf(before, node.address);
    const unknownBefore = load.sightings.totals.unknown;
    const isKill = fault.kind.startsWith('kill');
    let failoversMs: number[] = [];
    if (isKill || fault.kind === 'loss of a machine') failoversMs = await this.#kill(fault, node, led);
    else if (fault.kind === 'pause') await this.#pause(fault, node);
    else await this.#disturb(fault, node);
    const blocker = (await this.#restore(fault, node)) ?? (await this.#untilHealthy());
    return {
      kind: fault.kind,
      node: node.address,
      primaryOf: led.length,
      hitCommander: before.commander === node.address,
      forgot: fault.forgets && isKill,
      failoversMs,
      ...this.#longestGap(),
      unknown: load.sightings.totals.unknown - unknownBefore,
      blocker,
    };
  }

  /**
   * Waits until the cluster is healthy, and returns null or else the blocking reason. If a node is sick after repeated
   * interruptions, it also waits for that node's probation (H30).
   */
  async #untilHealthy(): Promise<string | null> {
    const blocker = await this.#scene.untilHealthy(RECOVERY_MS_MAX);
    if (blocker === null) return null;
    const views = await viewsOf(this.#scene.client);
    return views.some((view) => 'answer' in view && view.answer.cluster?.sick?.length)
      ? this.#scene.untilHealthy(PROBATION_MS_MAX)
      : blocker;
  }

  #target({ aim }: Fault, now: WhoIsWho): ClusterNode {
    const up = this.#scene.cluster.up;
    const commander = up.find(({ address }) => address === now.commander);
    if (aim === 'commander' && commander !== undefined) return commander;
    // When the target is a primary, avoid the Raft leader (the commander), because other faults already target it.
    const leading = up.filter((node) => node !== commander && partitionsOf(now, node.address).length > 0);
    const among = aim === 'primary' && leading.length > 0 ? leading : up;
    return among[this.#random.below(among.length)] as ClusterNode;
  }

  #mark(): void {
    const { load } = this.#scene;
    load.sightings.mark(load.nowNs());
  }

  async #kill({ lastsMs }: Fault, node: ClusterNode, led: readonly number[]): Promise<number[]> {
    const { sightings } = this.#scene.load;
    const used = new Set(sightings.seen);
    const watched = led.filter((partition) => used.has(partition));
    const gone = node.kill();
    this.#mark();
    await gone;
    // Waits until each partition has replied to a request that was sent after the kill.
    const read = (): number[] => watched.map((partition) => sightings.firstSuccessNs(partition) ?? Infinity);
    const options = { timeoutMs: FAILOVER_MS_MAX, intervalMs: 50 };
    const failovers = await poll(read, (all) => all.every(Number.isFinite), options);
    await delay(lastsMs);
    return failovers.map((ns) => ns / NS_PER_MS);
  }

  /** Restarts a killed node or replaces a lost one. Returns the problem if that fails. */
  async #restore(fault: Fault, node: ClusterNode): Promise<string | null> {
    if (node.isUp) return null;
    if (fault.kind === 'loss of a machine') return this.#replace(node, fault);
    node.launch({ forget: fault.forgets });
    return node.untilReady();
  }

  /**
   * Replaces a lost machine with a new node at a different address, without reconfiguring the workload's clients. The
   * lost member is removed either immediately, or after the cluster has rebuilt its replicas. Returns null on
   * success, or the reason why a step timed out.
   */
  async #replace(lost: ClusterNode, { loses: isRemovedFirst, forgets: losesSuccessor }: Fault): Promise<string | null> {
    const { client, cluster } = this.#scene;
    const add = (): ClusterNode => cluster.add(this.#spares.shift() as NodeHosts);
    const remove = (node: ClusterNode): Promise<string | null> =>
      untilRemoved(client, node.address, true, RECOVERY_MS_MAX);
    // Simulates the loss of a replacement node: adds a node, and kills it permanently as soon as it has joined, while
    // it is still receiving its replicas.
    const addAndLose = async (): Promise<string | null> => {
      const node = add();
      const blocker = await untilMember(client, node.address, RECOVERY_MS_MAX);
      await cluster.lose(node);
      return blocker ?? remove(node);
    };
    await cluster.lose(lost);
    return (
      (isRemovedFirst ? await remove(lost) : null) ??
      (losesSuccessor ? await addAndLose() : null) ??
      (await add().untilReady()) ??
      (await untilReplicatedOn(client, cluster.endpoints, RECOVERY_MS_MAX)) ??
      (await remove(lost))
    );
  }

  async #pause({ lastsMs }: Fault, node: ClusterNode): Promise<void> {
    const { awake } = await pauseProcess(node.pid, lastsMs);
    this.#mark();
    await awake;
  }

  async #disturb(fault: Fault, node: ClusterNode): Promise<void> {
    const { relays, hosts } = this.#scene;
    const nodes = this.#scene.cluster.nodes.filter((other) => other !== node).map((other) => other.host);
    const others = fault.kind === 'clients cut off' ? hosts.clients : randomShare(nodes, fault.share, this.#random);
    await this.#strike(fault, node.host, others);
    this.#mark();
    await delay(fault.lastsMs);
    await relays.between(node.host, [...others, ...hosts.clients], NO_FAULTS);
  }

  async #strike({ kind, loses, inwards }: Fault, host: string, others: readonly string[]): Promise<void> {
    const { relays, hosts } = this.#scene;
    const cut = loses ? 'drop' : 'hold';
    if (kind === 'reset') await relays.reset(host, [...others, ...hosts.clients]);
    else if (kind === 'delay') await relays.between(host, [...others, ...hosts.clients], DELAY);
    else if (kind === 'clog') await relays.between(host, others, CLOG);
    else if (kind !== 'one-way partition') await relays.between(host, others, { cut });
    else if (inwards) await Promise.all(others.map((other) => relays.set(other, host, { cut })));
    else await Promise.all(others.map((other) => relays.set(host, other, { cut })));
  }

  #longestGap(): Pick<Incident, 'longestGapMs' | 'longestGapAt'> {
    const { sightings, nowNs } = this.#scene.load;
    const now = nowNs();
    const gaps = sightings.seen.map((partition) => ({ partition, ...sightings.longestGap(partition, now) }));
    const { partition, ns, endNs } = gaps.sort((one, other) => other.ns - one.ns)[0] ?? NO_GAP;
    return { longestGapMs: ns / NS_PER_MS, longestGapAt: { partition, endMs: endNs / NS_PER_MS } };
  }
}
