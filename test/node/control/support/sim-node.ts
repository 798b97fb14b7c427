/** A simulated node with a control plane and a disk. It can crash and restart. */

import { hexOf } from '../../../../src/base/bytes.ts';
import { Prng } from '../../../../src/base/prng.ts';
import type { ClusterMap } from '../../../../src/cluster/cluster-map.ts';
import type { KeyvalError } from '../../../../src/errors.ts';
import { ControlPlane } from '../../../../src/node/control/control-plane.ts';
import type { ControlHost, ControlIdentity, ControlPorts, PeerFacts } from '../../../../src/node/control/host.ts';
import { defaultSettings } from '../../../../src/node/settings.ts';
import { Ticker } from '../../../../src/node/ticker.ts';
import { FrameWriter } from '../../../../src/protocol/frame-writer.ts';
import { PROTOCOL_VERSION } from '../../../../src/protocol/limits.ts';
import { ManualTurn } from '../../../helpers/manual-turn.ts';
import { SimDisk } from '../../../raft/support/sim-disk.ts';
import type { NodeOptions, World } from './world.ts';

export class SimNode {
  readonly world: World;
  readonly address: string;
  options: NodeOptions;
  disk: SimDisk;
  plane: ControlPlane | null = null;
  incarnations = 0;
  /** The time added to each disk write. */
  syncMs = 0;
  /** The time added to the round trip of each link. A link uses the larger value of its two nodes. */
  lateMs = 0;
  failure: KeyvalError | null = null;
  /** Cluster maps as they came in this incarnation. */
  clusterMaps: ClusterMap[] = [];
  /** The log lines of all incarnations, as `level event {fields}`. */
  readonly lines: string[] = [];
  /** Called once for each frame received, with its opcode. */
  onFrame: ((opcode: number, from: string) => void) | null = null;
  /** Maps the address of each linked peer to its incarnation. */
  readonly #linked = new Map<string, string>();
  readonly #random: Prng;
  #incarnation = new Uint8Array(8);

  constructor(world: World, address: string, options: NodeOptions) {
    this.world = world;
    this.address = address;
    this.options = options;
    this.#random = new Prng(world.random.seed).fork(address);
    this.disk = new SimDisk(`/data/${address}`);
    this.disk.onWrite = (): void => this.#writing();
  }

  #writing(): void {
    const { incarnations } = this;
    this.world.after(this.syncMs + this.#random.float() * this.world.options.diskMaxMs, () => {
      if (this.incarnations === incarnations && this.plane !== null) this.disk.complete();
    });
  }

  get clusterId(): string {
    return this.plane?.clusterId ?? '';
  }

  get incarnation(): string {
    return Buffer.from(this.#incarnation).toString('hex');
  }

  get facts(): PeerFacts {
    return {
      nodeId: this.plane?.nodeId ?? 0,
      clusterId: this.clusterId,
      incarnation: this.#incarnation.slice(),
      protocolVersion: this.options.own?.protocolVersion ?? PROTOCOL_VERSION,
    };
  }

  get text(): string {
    const { plane } = this;
    return `${this.address} ${plane === null ? 'down' : JSON.stringify(plane.status)}`;
  }

  start(): void {
    this.incarnations += 1;
    this.clusterMaps = [];
    this.failure = null;
    this.#incarnation = new Uint8Array(8);
    for (let at = 0; at < 8; at += 1) this.#incarnation[at] = this.#random.below(256);
    const disk = this.options.isVolatile ? null : this.disk;
    const ports = this.#ports();
    const plane = new ControlPlane(ports, disk, this.#identity(), this.#host());
    this.plane = plane;
    new Ticker(ports.clock, ports.timers, () => plane.tick()).start();
    this.plane.start();
    this.world.dial(this);
    this.#command(this.incarnations);
  }

  /** Acts as the commander's failure detector: marks unlinked members as down, and linked ones as up. */
  #command(incarnation: number): void {
    if (this.incarnations !== incarnation || this.plane === null) return;
    this.world.after(300, () => this.#command(incarnation));
    if (!this.plane.isCommander) return;
    const nowMs = this.world.unixMs;
    for (const member of this.plane.clusterMap?.members ?? []) {
      if (member === null || member.address === this.address) continue;
      const { slot, incarnation, health } = member;
      const isHeard = this.#linked.get(member.address) === incarnation;
      if (isHeard !== (health === 'up')) {
        this.plane.propose({ kind: isHeard ? 'up' : 'down', slot, incarnation, nowMs });
      }
    }
  }

  #identity(): ControlIdentity {
    const { settings = {}, founders = [this.address], expect = 0, role = 'data' } = this.options;
    const { clusterName: cluster = 'test', ...others } = settings;
    const defaults = { partitions: 4, replicas: 3, min: 2, maxLeaseMs: 60_000, onLoss: 'stop', isNew: false } as const;
    return {
      cluster,
      address: this.address,
      zone: '',
      role,
      incarnation: this.#incarnation,
      founders: [...founders].sort(),
      expect,
      ...defaults,
      own: this.options.own ?? defaultSettings.own,
      ...others,
    };
  }

  #host(): ControlHost {
    const { incarnations } = this;
    return {
      send: (to, opcode, encode) => {
        const frames = new FrameWriter(new ManualTurn().turn, { flush: () => undefined });
        frames.begin(opcode, 0);
        encode(frames);
        frames.end();
        return this.world.send(this, to, opcode, frames.buffer.slice(0, frames.length));
      },
      roundTripMs: (to) => Math.max(this.lateMs, this.world.node(to).lateMs),
      clusterMapChanged: (clusterMap, before) => {
        if (this.incarnations !== incarnations) throw new Error('a dead node has spoken');
        if ((before?.version ?? 0) >= clusterMap.version) throw new Error('the cluster map goes back');
        this.clusterMaps.push(clusterMap);
        this.world.sawMap(this, clusterMap);
      },
      failed: (error) => {
        this.failure = error;
        this.#die();
      },
    };
  }

  #ports(): ControlPorts {
    const { world, incarnations } = this;
    const inThisIncarnation = (run: () => void) => (): void => {
      if (this.incarnations === incarnations && this.plane !== null) run();
    };
    const after = (afterMs: number, run: () => void): { cancel(): void } => {
      const event = world.after(afterMs, inThisIncarnation(run));
      return { cancel: () => world.cancel(event) };
    };
    const fill = (target: Uint8Array): void => {
      for (let at = 0; at < target.length; at += 1) target[at] = this.#random.below(256);
    };
    return {
      clock: { monotonicMs: () => world.nowMs, unixMs: () => world.unixMs },
      timers: {
        after,
        soon: (run) => void after(0, run),
        atTurnEnd: (run) => void after(this.#random.float() * 0.2, run),
      },
      random: { u32: () => this.#random.u32(), fill },
      log: { write: (level, event, fields) => this.lines.push(`${level} ${event} ${JSON.stringify(fields)}`) },
    };
  }

  /** Simulates kill -9 or a power failure. */
  crash(): void {
    if (this.plane === null) return;
    void this.plane.stop();
    this.#die();
    this.disk.crash(this.#random);
  }

  #die(): void {
    this.plane = null;
    this.world.breakLinks(this);
  }

  restart(options: NodeOptions = this.options): void {
    this.crash();
    this.options = options;
    this.start();
  }

  /** Crashes the node and replaces its state directory with an empty one. */
  wipe(): void {
    this.crash();
    this.disk = new SimDisk(this.disk.path);
    this.disk.onWrite = (): void => this.#writing();
  }

  // ── links ──

  isLinked(address: string): boolean {
    return this.#linked.has(address);
  }

  linked(other: SimNode, facts: PeerFacts): void {
    if (this.plane === null) return;
    this.#linked.set(other.address, hexOf(facts.incarnation));
    this.plane.linked(other.address, facts);
  }

  unlinked(other: SimNode): void {
    if (this.#linked.delete(other.address)) this.plane?.unlinked(other.address);
  }

  receive(from: SimNode, opcode: number, frame: Uint8Array): void {
    if (this.plane === null) return;
    if (!this.isLinked(from.address)) throw new Error('a frame before the login');
    this.onFrame?.(opcode, from.address);
    if (this.plane === null || !this.isLinked(from.address)) return;
    if (!this.plane.frame(from.address, opcode, frame, 12, frame.length)) throw new Error(`malformed ${opcode}`);
  }
}
