/**
 * Checks that a simulated cluster works again after all faults have ended: it serves requests, accepts writes and
 * grants locks.
 */

import type { Client } from '../../../src/client/client.ts';
import type { LockOptions } from '../../../src/client/input/lock-options.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { partitionWithoutPrimary } from '../../../src/node/admin/readiness.ts';
import type { PartitionPrimary } from '../../../src/node/partition/partition-primary.ts';
import type { Follower } from '../../../src/replication/follower.ts';
import { RunPart } from './run-part.ts';

/**
 * The extra recovery time allowed with a durable store. Before a partition is loaded from the store, the cluster may
 * wait for other nodes that could have newer data (S14, S15).
 */
const LOADED_MS = 70_000;
/** The time within which a cluster must serve after the network heals. Detecting a dead connection alone takes 15 s. */
const HEALED_MS = 40_000;
/**
 * The round trips that a recovery may take in addition. A lost partition waits for up to 32 s (R9), and the election,
 * the joins and the snapshots come before and after that wait.
 */
const HEALING_ROUND_TRIPS = 30;
/**
 * The network counts as too slow to keep sessions alive if it cannot transmit a full socket buffer this many times
 * within one lease duration.
 */
const RENEWALS_PER_LEASE = 6;
/** The maximum number of attempts for a lock request if the network is too slow to keep sessions alive. */
const TRIES_MAX = 100;
const LOST: ReadonlySet<string> = new Set(['KV_LOCK_LOST', 'KV_NO_SESSION']);
/** A value that is larger than the smallest socket buffers, but still fits into one frame. */
const MEDIUM_VALUE: string = 'x'.repeat(20_000);

export class ProgressChecks extends RunPart {
  /** Waits until all nodes serve, or until `needsOperator` returns true. */
  async mustServe(needsOperator?: () => boolean): Promise<void> {
    const { startsHeldMs, settings, roundTripMs } = this.cluster;
    const healedMs = HEALED_MS + Math.round(HEALING_ROUND_TRIPS * roundTripMs);
    const withinMs = startsHeldMs + healedMs + (settings.store === undefined ? 0 : LOADED_MS);
    if (await this.world.run(withinMs, () => this.cluster.serving || needsOperator?.() === true)) return;
    if (this.world.breach === null && this.upgradeSkippedNodes()) return this.mustServe(needsOperator);
    const obstacles = this.cluster.seats.flatMap(({ host, node }) => {
      if (node === null) return [`${host} is not running`];
      const stuck = node.context.primaries.flatMap((one) =>
        one === null || one.writable ? [] : [`${one.blockingReason()} (${followersText(one)})`],
      );
      const lost = partitionWithoutPrimary(node.clusterMap, node.dataPlane.durability);
      return [...(stuck.length > 0 ? stuck : node.obstacles()), ...(lost === null ? [] : [lost])].map(
        (text) => `${host}: ${text}`,
      );
    });
    this.world.fail('progress', `not serving ${withinMs} ms after everything healed: ${obstacles.join('; ')}`);
  }

  /** Checks that every client can write to all partitions, acquire every lock and transfer large values. */
  async mustTakeWrites(): Promise<void> {
    const { locks, leaseMs, largeBytes } = this.load.settings;
    const timeoutMs = 40_000;
    const waitMs = 3 * leaseMs + 35_000;
    const puts = (client: Client, value: string): Promise<unknown>[] =>
      Array.from({ length: 16 }, (_, key) =>
        putWithRetry(client, `last-${key}`, key % 2 === 0 ? value : 'x', timeoutMs),
      );
    const { memoryBytesMax, network } = this.cluster.settings;
    // Keepalives queue behind the data in the socket buffer, so a buffer that drains slowly can make sessions expire.
    const isStrained = (network.roomBytes / network.quality.bytesPerMs) * RENEWALS_PER_LEASE > leaseMs;
    const triesMax = isStrained ? TRIES_MAX : 1;
    await this.#mustAllSucceed('writes and locks', waitMs + timeoutMs, (client) => [
      ...puts(client, 'x'),
      ...Array.from({ length: locks }, (_, key) =>
        acquireAndRelease(client, this.load.names.of(`lock${key}`), { waitMs, timeoutMs }, triesMax),
      ),
    ]);
    if (memoryBytesMax > 0 || isStrained) return;
    const value = 'x'.repeat(largeBytes);
    await this.#mustAllSucceed('large values', timeoutMs + 1000, (client) => [
      roundTripLargeValue(client, value),
      ...puts(client, MEDIUM_VALUE),
    ]);
  }

  /** Sends `requests` from every client, and fails the run unless all succeed in time. */
  async #mustAllSucceed(
    what: string,
    withinMs: number,
    requests: (client: Client) => Promise<unknown>[],
  ): Promise<void> {
    const clients = this.cluster.clients.filter(({ process }) => process.state !== 'dead');
    const startMs = this.world.nowMs;
    const all = clients.flatMap(({ client }) => requests(client));
    const failures: unknown[] = [];
    let left = all.length;
    for (const request of all) {
      void request
        .catch((error: unknown) => {
          if (!this.load.memory.excuses(error, startMs)) failures.push(error);
        })
        .finally(() => {
          left -= 1;
        });
    }
    await this.world.run(withinMs, () => left === 0);
    if (left > 0) this.world.fail('progress', `${what}: ${left} requests after everything healed were not answered`);
    else if (failures.length > 0)
      this.world.fail('progress', `${what} after everything healed: ${String(failures[0])}; ${this.#locksText()}`);
  }

  /** Describes the holder of each lock at the primaries, for a failure message. */
  #locksText(): string {
    const lines: string[] = [];
    for (const { host, node } of this.cluster.seats) {
      for (const partition of node?.context.primaries ?? []) {
        if (partition === null) continue;
        const { locks, attachments } = partition.state;
        for (let slot = locks.next(0); slot >= 0; slot = locks.next(slot + 1)) {
          const key = new Uint8Array(locks.keyLength(slot));
          locks.copyKey(slot, key, 0);
          const held = locks.firstGranted(slot);
          const holder = attachments.atSlot(locks.requests.attachment(held));
          const silentMs = holder === null ? 0 : Math.round(partition.sessions.silentMs(holder));
          const name = new TextDecoder().decode(key);
          lines.push(
            `${host} ${name} held by ${holder?.name} as ${locks.requests.sequence(held)}, renewed ${silentMs} ms ago`,
          );
        }
      }
    }
    return lines.join('; ');
  }
}

/** Acquires and releases a lock. Retries if the session expires, which is expected on a slow network. */
async function acquireAndRelease(client: Client, key: string, options: LockOptions, triesMax: number): Promise<void> {
  for (let tries = 1; ; tries += 1) {
    try {
      return await client.lock(key, options, () => undefined);
    } catch (error) {
      const isLost =
        error instanceof KeyvalError && [error, error.cause as KeyvalError].some((one) => LOST.has(one?.code));
      if (!isLost || tries === triesMax) throw error;
    }
  }
}

/** Writes a key. Retries once if the outcome is unknown, as can happen to the first write after a network partition. */
async function putWithRetry(client: Client, key: string, value: string, timeoutMs: number): Promise<void> {
  try {
    await client.put(key, value, { timeoutMs });
  } catch (error) {
    if (!(error instanceof KeyvalError && error.code === 'KV_AMBIGUOUS')) throw error;
    await client.put(key, value, { timeoutMs: timeoutMs / 2 });
  }
}

async function roundTripLargeValue(client: Client, value: string): Promise<void> {
  const timeoutMs = 20_000;
  await client.put('last-large', value, { timeoutMs });
  if ((await client.get('last-large', { timeoutMs })) !== value)
    throw new Error('a large value was read back with different contents');
}

/** Describes a primary's log and followers, for a failure message. */
function followersText({ primary, log, closedFor, lacksCommander }: PartitionPrimary): string {
  const one = ({ member, state, match, sent, inSync, proposed }: Follower): string =>
    `slot ${member} state ${state} holds ${match} sent ${sent}${inSync ? ' in sync' : ''}${proposed ? ' proposed' : ''}`;
  const { commit, barrier, followers, frozen } = primary;
  const own = `log ${log.first}–${log.next} commit ${commit} barrier ${barrier} frozen ${frozen} without commander ${lacksCommander} closed ${closedFor}`;
  return [own, ...followers.map(one)].join('; ');
}
