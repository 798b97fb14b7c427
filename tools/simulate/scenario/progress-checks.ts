/** Checks that a simulated cluster works again after all faults have ended: it serves, accepts writes and grants locks. */
import type { Client } from '../../../src/client/client.ts';
import type { LockOptions } from '../../../src/client/input/lock-options.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { partitionWithoutPrimary } from '../../../src/node/admin/readiness.ts';
import type { PartitionPrimary } from '../../../src/node/partition/partition-primary.ts';
import type { Follower } from '../../../src/replication/follower.ts';
import type { SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import type { World } from '../../../src/testing/world/world.ts';
import type { Workload } from './workload.ts';

/** S14, S15: a load may wait for former holders, and then for copies. */
const LOADED_MS = 70_000;
/** A cluster whose network is whole serves after this at the latest: a link that went silent is given up after 15 s. */
const HEALED_MS = 40_000;
/** Renewals of a lease must fit into it so often. */
const KEPT_BY = 6;
/** Where they do not, a lock may be lost so often. */
const TRIES_MAX = 100;
const LOST: ReadonlySet<string> = new Set(['KV_LOCK_LOST', 'KV_NO_SESSION']);
/** More than the smallest kernels hold at a time, and still in one frame. */
const MIDDLING: string = 'x'.repeat(20_000);

export class ProgressChecks {
  readonly #world: World;
  readonly #cluster: SimCluster;
  readonly #load: Workload;

  constructor(load: Workload) {
    this.#world = load.cluster.world;
    this.#cluster = load.cluster;
    this.#load = load;
  }

  async mustServe(): Promise<void> {
    const withinMs = HEALED_MS + (this.#cluster.settings.store === undefined ? 0 : LOADED_MS);
    if (await this.#world.run(withinMs, () => this.#cluster.serving)) return;
    const obstacles = this.#cluster.seats.flatMap(({ host, node }) => {
      if (node === null) return [`${host} is not running`];
      const stuck = node.context.primaries.flatMap((one) =>
        one === null || one.writable ? [] : [`${one.blockingReason()} (${followersText(one)})`],
      );
      const lost = partitionWithoutPrimary(node.clusterMap, node.dataPlane.durability);
      return [...(stuck.length > 0 ? stuck : node.obstacles()), ...(lost === null ? [] : [lost])].map(
        (text) => `${host}: ${text}`,
      );
    });
    this.#world.fail('progress', `not serving ${withinMs} ms after everything healed: ${obstacles.join('; ')}`);
  }

  /** Every client can write everywhere, every lock can be had, and large values pass. */
  async mustTakeWrites(): Promise<void> {
    const { locks, leaseMs, largeBytes } = this.#load.settings;
    const timeoutMs = 40_000;
    const waitMs = 3 * leaseMs + 35_000;
    const puts = (client: Client, value: string): Promise<unknown>[] =>
      Array.from({ length: 16 }, (_, key) => putIsTaken(client, `last-${key}`, key % 2 === 0 ? value : 'x', timeoutMs));
    const { memoryBytesMax, network } = this.#cluster.settings;
    // A keep-alive waits behind what the kernel holds: no session lives on a link that takes longer for it than a lease.
    const isStrained = (network.roomBytes / network.quality.bytesPerMs) * KEPT_BY > leaseMs;
    const triesMax = isStrained ? TRIES_MAX : 1;
    await this.#allMust('writes and locks', waitMs + timeoutMs, (client) => [
      ...puts(client, 'x'),
      ...Array.from({ length: locks }, (_, key) =>
        lockIsHad(client, this.#load.names.of(`lock${key}`), { waitMs, timeoutMs }, triesMax),
      ),
    ]);
    if (memoryBytesMax > 0 || isStrained) return;
    const value = 'x'.repeat(largeBytes);
    await this.#allMust('large values', timeoutMs + 1000, (client) => [
      largeValuePasses(client, value),
      ...puts(client, MIDDLING),
    ]);
  }

  /** Every client makes these requests, and all must succeed in time. */
  async #allMust(what: string, withinMs: number, requests: (client: Client) => Promise<unknown>[]): Promise<void> {
    const clients = this.#cluster.clients.filter(({ process }) => process.state !== 'dead');
    const all = clients.flatMap(({ client }) => requests(client));
    const failures: unknown[] = [];
    let left = all.length;
    for (const request of all) {
      void request
        .catch((error: unknown) => {
          const full = error instanceof KeyvalError && error.code === 'KV_OUT_OF_MEMORY';
          if (!full || this.#cluster.settings.memoryBytesMax === 0) failures.push(error);
        })
        .finally(() => {
          left -= 1;
        });
    }
    await this.#world.run(withinMs, () => left === 0);
    if (left > 0) this.#world.fail('progress', `${what}: ${left} requests after everything healed were not answered`);
    else if (failures.length > 0)
      this.#world.fail('progress', `${what} after everything healed: ${String(failures[0])}; ${this.#locksText()}`);
  }

  /** Who holds what at the primaries, to find the fault. */
  #locksText(): string {
    const lines: string[] = [];
    for (const { host, node } of this.#cluster.seats) {
      for (const partition of node?.context.primaries ?? []) {
        if (partition === null) continue;
        const { locks, attachments } = partition.state;
        for (let slot = locks.next(0); slot >= 0; slot = locks.next(slot + 1)) {
          const key = new Uint8Array(locks.keyLength(slot));
          locks.copyKey(slot, key, 0);
          const held = locks.firstGranted(slot);
          const holder = attachments.atSlot(locks.requests.attachment(held));
          const heardMs = holder === null ? 0 : Math.round(partition.sessions.silentMs(holder));
          const name = new TextDecoder().decode(key);
          lines.push(
            `${host} ${name} held by ${holder?.name} as ${locks.requests.sequence(held)}, heard ${heardMs} ms ago`,
          );
        }
      }
    }
    return lines.join('; ');
  }
}

/** Where no session lives while large values pass, it may be lost before it is had. */
async function lockIsHad(client: Client, key: string, options: LockOptions, triesMax: number): Promise<void> {
  for (let tries = 1; ; tries += 1) {
    try {
      return await client.withLock(key, options, () => undefined);
    } catch (error) {
      const isLost = error instanceof KeyvalError && LOST.has(error.code);
      if (!isLost || tries === triesMax) throw error;
    }
  }
}

/** On a link that was cut off for long before everything healed, the first may be left in doubt, and its session be lost. */
async function putIsTaken(client: Client, key: string, value: string, timeoutMs: number): Promise<void> {
  try {
    await client.put(key, value, { timeoutMs });
  } catch (error) {
    if (!(error instanceof KeyvalError && error.code === 'KV_AMBIGUOUS')) throw error;
    await client.put(key, value, { timeoutMs: timeoutMs / 2 });
  }
}

async function largeValuePasses(client: Client, value: string): Promise<void> {
  const timeoutMs = 20_000;
  await client.put('last-large', value, { timeoutMs });
  if ((await client.get('last-large', { timeoutMs })) !== value) throw new Error('a large value came back another');
}

/** What a primary knows of its followers, to find the fault. */
function followersText({ primary, log, closedFor, lacksCommander }: PartitionPrimary): string {
  const one = ({ member, state, match, sent, inSync, proposed }: Follower): string =>
    `slot ${member} state ${state} holds ${match} sent ${sent}${inSync ? ' in sync' : ''}${proposed ? ' proposed' : ''}`;
  const { commit, barrier, followers, frozen } = primary;
  const own = `log ${log.first}–${log.next} commit ${commit} barrier ${barrier} frozen ${frozen} without commander ${lacksCommander} closed ${closedFor}`;
  return [own, ...followers.map(one)].join('; ');
}
