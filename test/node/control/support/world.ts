/**
 * A deterministic simulation of several control planes. Time is virtual, links deliver frames in order or lose all
 * frames in flight, and disks can crash. Every cluster map that a node sees is compared with those of the other nodes.
 */

import { BinaryHeap } from '../../../../src/base/binary-heap.ts';
import { Prng } from '../../../../src/base/prng.ts';
import type { ClusterMap } from '../../../../src/cluster/cluster-map.ts';
import { encodeMap } from '../../../../src/cluster/cluster-map-codec.ts';
import type { OwnOptions } from '../../../../src/cluster/failure-detector.ts';
import type { BootstrapSettings } from '../../../../src/protocol/control-codec.ts';
import { SimNode } from './sim-node.ts';

export interface NodeOptions {
  readonly founders?: readonly string[];
  readonly expect?: number;
  readonly role?: 'data' | 'witness';
  readonly isVolatile?: boolean;
  readonly settings?: Partial<BootstrapSettings>;
  readonly own?: OwnOptions;
}

export interface WorldOptions {
  /** The maximum network delay of a frame. */
  readonly delayMaxMs?: number;
  /** The maximum duration of a disk write. */
  readonly diskMaxMs?: number;
}

interface Link {
  readonly one: SimNode;
  readonly other: SimNode;
  /** Counts the connections of this link. Frames of earlier connections are lost. */
  incarnation: number;
  isUp: boolean;
  isComing: boolean;
  readonly arrivesMs: Map<SimNode, number>;
}

const UNIX_MS = 1_767_225_600_000;

export class World {
  nowMs = 0;
  events = 0;
  readonly random: Prng;
  readonly nodes: Map<string, SimNode> = new Map();
  /** Called before each event. */
  beforeEvent: (() => void) | null = null;
  /** The pairs of nodes between which the network is cut. */
  readonly cuts: Set<string> = new Set();
  readonly options: Required<WorldOptions>;
  readonly #links = new Map<string, Link>();
  readonly #heap = new BinaryHeap();
  readonly #actions = new Map<number, () => void>();
  #next = 0;
  /** Maps `cluster:version` to the cluster map of the first node that saw that version. */
  readonly #clusterMaps = new Map<string, string>();

  constructor(seed = 1, options: WorldOptions = {}) {
    this.random = new Prng(seed);
    this.options = { delayMaxMs: 2, diskMaxMs: 3, ...options };
  }

  get unixMs(): number {
    return UNIX_MS + Math.floor(this.nowMs);
  }

  // ── nodes ──

  /** Creates a world whose nodes all have the same peer list. */
  static of(addresses: readonly string[], seed = 1, options: WorldOptions = {}): World {
    const world = new World(seed, options);
    for (const address of addresses) world.add(address, { founders: addresses });
    return world;
  }

  add(address: string, options: NodeOptions = {}): SimNode {
    const node = new SimNode(this, address, options);
    for (const other of this.nodes.values()) this.#link(node, other);
    this.nodes.set(address, node);
    node.start();
    return node;
  }

  node(address: string): SimNode {
    const node = this.nodes.get(address);
    if (node === undefined) throw new Error(`no node ${address}`);
    return node;
  }

  get up(): SimNode[] {
    return [...this.nodes.values()].filter((node) => node.plane !== null);
  }

  get commander(): SimNode | null {
    return this.up.find((node) => node.plane?.isCommander) ?? null;
  }

  /** The distinct clusters that the nodes belong to. */
  get clusters(): string[] {
    return [...new Set([...this.nodes.values()].map((node) => node.clusterId).filter((id) => id !== ''))];
  }

  // ── links ──

  #link(one: SimNode, other: SimNode): void {
    const key = keyOf(one.address, other.address);
    this.#links.set(key, { one, other, incarnation: 0, isUp: false, isComing: false, arrivesMs: new Map() });
  }

  linkOf(one: string, other: string): Link {
    const link = this.#links.get(keyOf(one, other));
    if (link === undefined) throw new Error(`no link ${one} ${other}`);
    return link;
  }

  /** Connects `node` to every running node that it has no link to. */
  dial(node: SimNode): void {
    for (const link of this.#links.values()) if (link.one === node || link.other === node) this.#dial(link);
  }

  #dial(link: Link): void {
    const { one, other } = link;
    const canBe = one.plane !== null && other.plane !== null && !this.cuts.has(keyOf(one.address, other.address));
    if (link.isUp || link.isComing || !canBe) return;
    link.isComing = true;
    link.incarnation += 1;
    const { incarnation } = link;
    this.after(1 + this.random.below(5), () => {
      if (link.incarnation !== incarnation) return;
      if (one.plane === null || other.plane === null) return this.breakLink(link);
      // The login carries this information, which may be stale by the time both nodes see the link.
      const facts = [one.facts, other.facts] as const;
      link.isUp = true;
      link.isComing = false;
      // One side may finish the login before the other. Frames arrive only after the login.
      const onesMs = this.nowMs + this.random.below(4);
      const othersMs = this.nowMs + this.random.below(4);
      link.arrivesMs.set(other, onesMs).set(one, othersMs);
      this.after(onesMs - this.nowMs, () => link.incarnation === incarnation && one.linked(other, facts[1]));
      this.after(othersMs - this.nowMs, () => link.incarnation === incarnation && other.linked(one, facts[0]));
    });
  }

  breakLink(link: Link): void {
    const { one, other } = link;
    link.incarnation += 1;
    link.isUp = false;
    link.isComing = false;
    one.unlinked(other);
    other.unlinked(one);
    this.after(20 + this.random.below(50), () => this.#dial(link));
  }

  /** Breaks all links of a node. */
  breakLinks(node: SimNode): void {
    for (const link of this.#links.values()) if (link.one === node || link.other === node) this.breakLink(link);
  }

  cut(one: string, other: string): void {
    this.cuts.add(keyOf(one, other));
    this.breakLink(this.linkOf(one, other));
  }

  heal(): void {
    this.cuts.clear();
    for (const link of this.#links.values()) this.#dial(link);
  }

  send(from: SimNode, address: string, opcode: number, frame: Uint8Array): boolean {
    const link = this.#links.get(keyOf(from.address, address));
    if (link === undefined || !link.isUp || !from.isLinked(address)) return false;
    const to = link.one === from ? link.other : link.one;
    const { incarnation } = link;
    const delayMs = Math.max(from.lateMs, to.lateMs) / 2;
    const soonestMs = this.nowMs + delayMs + this.random.float() * this.options.delayMaxMs;
    const arrivesMs = Math.max(soonestMs, link.arrivesMs.get(from) ?? 0);
    link.arrivesMs.set(from, arrivesMs);
    this.after(arrivesMs - this.nowMs, () => {
      if (link.incarnation === incarnation) to.receive(from, opcode, frame);
    });
    return true;
  }

  // ── time ──

  after(afterMs: number, run: () => void): number {
    this.#next += 1;
    this.#actions.set(this.#next, run);
    this.#heap.push(this.nowMs + afterMs, this.#next);
    return this.#next;
  }

  cancel(event: number): void {
    this.#actions.delete(event);
  }

  /** Advances the time by `forMs`, or until `isDone` returns true. */
  run(forMs: number, isDone: () => boolean = () => false): boolean {
    const untilMs = this.nowMs + forMs;
    while (this.#heap.peekDeadline() <= untilMs) {
      this.nowMs = Math.max(this.nowMs, this.#heap.peekDeadline());
      const event = this.#heap.pop();
      const run = this.#actions.get(event);
      this.#actions.delete(event);
      if (run === undefined) continue;
      this.events += 1;
      this.beforeEvent?.();
      run();
      if (isDone()) return true;
    }
    this.nowMs = untilMs;
    return isDone();
  }

  /** Runs until `isDone` returns true. On timeout, throws an error with the status of every node. */
  until(what: string, isDone: () => boolean, forMs = 20_000): void {
    if (isDone() || this.run(forMs, isDone)) return;
    throw new Error(`not within ${forMs} ms: ${what}\n${[...this.nodes.values()].map((node) => node.text).join('\n')}`);
  }

  /** Whether there is a commander, and all running nodes are members and have the same cluster map. */
  get isSettled(): boolean {
    const { up } = this;
    const clusterMaps = new Set(up.map((node) => textOf(node.plane?.clusterMap ?? null)));
    return (
      clusterMaps.size === 1 && this.commander !== null && up.every((node) => node.plane?.status.state === 'member')
    );
  }

  // ── invariants ──

  sawMap(node: SimNode, clusterMap: ClusterMap): void {
    const key = `${clusterMap.settings.clusterId}:${clusterMap.version}`;
    const text = textOf(clusterMap);
    const known = this.#clusterMaps.get(key);
    if (known === undefined) this.#clusterMaps.set(key, text);
    else if (known !== text) throw new Error(`${node.address} has another cluster map ${key}\n${text}\n${known}`);
  }
}

export function textOf(clusterMap: ClusterMap | null): string {
  return clusterMap === null ? '' : Buffer.from(encodeMap(clusterMap)).toString();
}

function keyOf(one: string, other: string): string {
  return one < other ? `${one} ${other}` : `${other} ${one}`;
}
