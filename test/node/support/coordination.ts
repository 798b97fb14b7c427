/** Helpers for tests of transactions, watches and ephemeral keys on a simulated cluster. */
import type { Client } from '../../../src/client/client.ts';
import type { WatchOptions, WatchUpdate } from '../../../src/client/watch/updates.ts';
import type { Node } from '../../../src/node/node.ts';
import { RangeKind } from '../../../src/protocol/poll-codec.ts';
import type { Feed } from '../../../src/state/feeds/feed.ts';
import type { PartitionState } from '../../../src/state/partition-state.ts';
import type { Seat, SimClient } from '../../../src/testing/cluster/sim-cluster.ts';
import { lineOf } from '../../client/watch/reader.ts';
import type { StoredCluster } from './stored-cluster.ts';

/** Reads a watch in the background, and records a line for each event and each other update. */
export class Recorder {
  /** The cursor of the last update. */
  cursor = '';
  readonly close: () => Promise<void>;
  readonly #cluster: StoredCluster;
  readonly #lines: string[] = [];

  constructor(cluster: StoredCluster, client: Client, options: WatchOptions) {
    const watch = client.watch(options);
    this.#cluster = cluster;
    this.close = () => watch.close();
    this.#read(watch).catch((error) => this.#lines.push(`error ${error.code}`));
  }

  async #read(updates: AsyncIterable<WatchUpdate<string>>): Promise<void> {
    for await (const update of updates) {
      this.cursor = update.cursor;
      if (update.type === 'changes') this.#lines.push(...update.events.map(lineOf));
      else this.#lines.push(update.type === 'reset' ? `reset ${update.reason}` : update.type);
    }
  }

  /** Returns the lines that were recorded since the last call. */
  take(): string[] {
    return this.#lines.splice(0);
  }

  /** Waits until all `lines` have been recorded or the watch has failed, and then calls `take`. */
  async through(...lines: string[]): Promise<string[]> {
    const recorded = this.#lines;
    const hasFailed = (): boolean => recorded.at(-1)?.startsWith('error') === true;
    await this.#cluster
      .until(() => lines.every((line) => recorded.includes(line)) || hasFailed())
      .catch(() => Promise.reject(new Error(`expected ${lines.join(', ')}, got ${recorded.join(', ')}`)));
    return this.take();
  }
}

/** Starts a watch, by default on a new client, and discards its updates up to the first `synced`. */
export async function synced(
  c: StoredCluster,
  options: WatchOptions,
  client: Client = c.sim.addClient().client,
): Promise<Recorder> {
  const recorder = new Recorder(c, client, options);
  const last = (await recorder.through('synced')).at(-1);
  if (last !== 'synced') throw new Error(`the watch did not start: ${last}`);
  return recorder;
}

/** Runs a watch until it is synced, and returns its lines. */
export async function linesUntilSynced(c: StoredCluster, options: WatchOptions): Promise<string[]> {
  const recorder = new Recorder(c, c.client, options);
  const lines = await recorder.through('synced');
  await recorder.close();
  return lines;
}

export function nodeOf({ node }: Seat): Node {
  return node as Node;
}

/** Returns the state of a node's replica of the first partition. */
export function stateOf(seat: Seat): PartitionState {
  return nodeOf(seat).context.replicas[0]?.state as PartitionState;
}

export function feedOf(seat: Seat, prefix: string): Feed | null {
  return stateOf(seat).feeds.find(RangeKind.prefix, Buffer.from(prefix), 0, prefix.length);
}

/** Returns the slot of a key in a node's replica of the first partition, or -1 if the key does not exist. */
export function slotOf(seat: Seat, key: string): number {
  return stateOf(seat).keys.find(Buffer.from(key), 0, key.length);
}

/** Calls `action` just before a connected client sends its `count`th write that contains the opcode `name`. */
export function beforeSending(
  c: StoredCluster,
  sender: SimClient,
  name: string,
  count: number,
  action: () => void,
): void {
  let seen = 0;
  for (const end of c.sim.network.ends) {
    if (end.process !== sender.process) continue;
    const write = end.write.bind(end);
    end.write = (bytes): boolean => {
      if (Buffer.from(bytes).includes(name) && ++seen === count) action();
      return write(bytes);
    };
  }
}

/** Kills and restarts a node, and waits until it has installed a snapshot and is in sync again. */
export async function rebuild(c: StoredCluster, seat: Seat): Promise<void> {
  c.kill([seat]);
  await c.sleep(1000);
  await c.start([seat]);
  await c.until(() => nodeOf(seat).dataPlane.catchUp.receiver.installed > 0);
}

/** Makes a node the primary of the first partition by a planned hand-over. */
export async function handOver(c: StoredCluster, seat: Seat): Promise<void> {
  const commander = c.seats.find(({ node }) => node?.context.control.isCommander) as Seat;
  const slot = c.map.members.findIndex((member) => member?.address === seat.address);
  c.sim.world.schedule(commander.process, 0, () => nodeOf(commander).requestTransfer(0, slot));
  await c.until(() => seat.node?.context.primaries[0]?.serving === true);
}

/** Returns the verdicts of comparing the replicas of all partitions, without duplicates. */
export async function replicaVerdicts({ client }: StoredCluster): Promise<string[]> {
  const verdicts = new Set<string>();
  for await (const { verdict } of client.check()) verdicts.add(verdict);
  return [...verdicts];
}
