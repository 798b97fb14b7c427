/** The simulated cluster of a story, with the means to wait for it and to look into it. */
import type { ClusterMap } from '../../../src/cluster/cluster-map.ts';
import type { Seat, SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import type { ClusterSettings } from '../../../src/testing/cluster/swarm.ts';
import type { World } from '../../../src/testing/world/world.ts';
import type { NodeView, PartitionView } from './normal.ts';
import type { Source } from './source.ts';
import { dataNodesOf, NO_ZONE, type Story, WITNESS } from './story.ts';

/** The limit is small, so that filling and copying are cheap, but the fixed cost of a partition must stay negligible. */
const LIMIT_BYTES_MIN = 4 * 2 ** 20;
const LIMIT_BYTES_PER_PARTITION = 256 * 1024;
/** Only values make a network write this large, and the steady writes contain none. */
const COPY_BYTES_MIN = 8192;
const POLL_MS = 100;

/** The protocol version from which a release has a default store. */
const DEFAULT_STORE_VERSION = 10;

export function settingsOf(story: Story, { defaultSettings }: Source): ClusterSettings {
  const { layout, partitions, replicas, roundTripMs, usesDefaults } = story;
  const lacksDefault = story.store?.isDefault && defaultSettings.own.protocolVersion < DEFAULT_STORE_VERSION;
  const store = lacksDefault && usesDefaults ? null : story.store;
  const min = dataNodesOf(layout).length === 2 && !usesDefaults ? 1 : null;
  const own = { ...defaultSettings.own, min, ...(lacksDefault && store && { storeMergeMs: 'size' as const }) };
  return {
    cluster: 'keyval',
    nodes: layout.length,
    zones: [...layout].map((node) => (layout.includes(NO_ZONE) ? '' : node)),
    partitions,
    replicas,
    ...(store && { store }),
    secret: null,
    memoryBytesMax: Math.max(LIMIT_BYTES_MIN, partitions * LIMIT_BYTES_PER_PARTITION),
    connectionsMax: 100,
    busyTurn: 4,
    timersLateMs: 1,
    diskStepMs: 0.5,
    isUpgraded: false,
    isCareful: false,
    expect: 0,
    clusterMap: { ...defaultSettings, own, minInSync: min ?? defaultSettings.minInSync },
    network: {
      // Each direction of a link has one to two times this delay.
      quality: { delayMs: roundTripMs / 3, jitterMs: 0.05, bytesPerMs: 100_000, tears: 0 },
      roomBytes: 2 ** 20,
      giveUpMs: 20_000,
    },
  };
}

export class Stage {
  readonly world: World;
  readonly cluster: SimCluster;
  /** The bytes of values that have been sent over the network. */
  copiedBytes = 0;
  readonly #source: Source;
  readonly #timeline: string[] | null;

  /** Creates the machines without starting their nodes. If there is a `timeline`, the stage appends its notes to it. */
  constructor(source: Source, story: Story, world: World, timeline: string[] | null) {
    this.#source = source;
    this.#timeline = timeline;
    this.world = world;
    // Releases share no counter of copied bytes, but they all pass each network write to this method.
    world.noteBytes = ({ length }): void => {
      if (length >= COPY_BYTES_MIN) this.copiedBytes += length;
    };
    this.cluster = new source.SimCluster(world, settingsOf(story, source), {
      started: () => undefined,
      ended: () => undefined,
      nodeError: ({ host }, event, fields) => this.note(`${host} logs the error '${event}' ${JSON.stringify(fields)}`),
    });
    for (const seat of this.cluster.seats) {
      seat.isWitness = story.layout[seat.index] === WITNESS;
      if (seat.isWitness) seat.store.choice = null;
      if (seat.index === story.unequal?.node) seat.memoryBytesMax = this.limitOf(seat) * story.unequal.factor;
    }
  }

  get dataSeats(): Seat[] {
    return this.cluster.seats.filter(({ isWitness }) => !isWitness);
  }

  get clusterMap(): ClusterMap | null {
    return this.#source.newestMapOf(this.cluster);
  }

  /** Adds a line to the timeline, and to the nodes' logs. */
  note(text: string): void {
    this.world.trace.line('story', text);
    this.#timeline?.push(`${(this.world.nowMs / 1000).toFixed(1).padStart(6)} s  ${text}`);
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.world.schedule(null, ms, resolve));
  }

  /** Waits until `isMet` returns true, and resolves to false if that takes more than `timeoutMs`. */
  async until(isMet: () => boolean, timeoutMs: number): Promise<boolean> {
    const endMs = this.world.nowMs + timeoutMs;
    while (!isMet() && this.world.nowMs < endMs) await this.sleep(POLL_MS);
    return isMet();
  }

  limitOf(seat: Seat): number {
    return seat.memoryBytesMax ?? this.cluster.settings.memoryBytesMax;
  }

  /** Returns the first reason why `/readyz` would fail, or null if the node is ready. */
  whyUnready({ node }: Seat): string | null {
    if (node === null) return 'it is not running';
    return this.#source.readiness(node.context)[0] ?? (node.isServing ? null : 'it is not serving');
  }

  viewNodes(): NodeView[] {
    return this.cluster.seats.map((seat) => ({
      name: seat.host,
      zone: seat.zone,
      isWitness: seat.isWitness,
      unready: this.whyUnready(seat),
      usedBytes: seat.node?.context.memory.usedBytes ?? 0,
      limitBytes: this.limitOf(seat),
    }));
  }

  viewPartitions(): PartitionView[] {
    const { members = [], partitions = [] } = this.clusterMap ?? {};
    const hosts = members.map((member) => member?.address.split(':')[0] ?? '');
    const hostOf = (slot: number): string => hosts[slot] ?? '';
    return partitions.map(({ target, isr }) => ({ assigned: target.map(hostOf), inSync: isr.map(hostOf) }));
  }

  /** Returns the number of keys and the size of each partition's newest replica. Both are 0 if it has none. */
  measurePartitions(): { readonly keys: number; readonly bytes: number }[] {
    return Array.from({ length: this.cluster.settings.partitions }, (_, partition) => {
      const state = this.#source.newestStateOf(this.cluster, partition);
      return { keys: state?.keys.size ?? 0, bytes: state?.bytes ?? 0 };
    });
  }
}
