/**
 * The map backend of `kv.vine`. A client is not a gossip member, so it sends each call to a node over its existing
 * connection.
 */

import type { Timers } from '../../base/ports.ts';
import type { KeyvalError } from '../../errors.ts';
import type { Change, MemberInfo, Quorum } from '../../gossip/core/ports.ts';
import type { MapBackend, Unwatch } from '../../gossip/vine/backend.ts';
import {
  type ChangePage,
  fromBase64,
  toBase64,
  type VineArguments,
  VineCommand,
  type WireChange,
} from '../../protocol/vine-codec.ts';
import { delay } from '../../waiting.ts';
import { runWithoutContext } from '../connection/async-context.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { OrderedCalls, RETRY_MS } from './ordered-calls.ts';
import { isNodeLost, NodeChoice, type VineNode } from './vine-node.ts';
import { changeWatch, heartbeat, type MembersReply, memberWatch, type WatchStep } from './watches.ts';

type Failed = (error: Error) => void;

export class RemoteMap implements MapBackend<true> {
  readonly #timers: Timers;
  readonly #choice: NodeChoice;
  readonly #calls: OrderedCalls;
  readonly #watches: Set<Unwatch> = new Set();
  #endHeartbeat: Unwatch | null = null;

  constructor(dispatcher: Dispatcher, endpoints: readonly string[], timeoutMs: () => number) {
    this.#timers = dispatcher.ports.timers;
    this.#choice = new NodeChoice(dispatcher, endpoints);
    const isFailingFast = (): boolean =>
      dispatcher.closed || (dispatcher.failsFast && dispatcher.availability.isUnreachable());
    this.#calls = new OrderedCalls(this.#choice, dispatcher.ports, timeoutMs, isFailingFast);
  }

  async get(key: string, args: VineArguments = {}): Promise<Change | undefined> {
    const { change } = await this.#calls.call<{ change?: WireChange }>(VineCommand.get, key, args);
    return change && changeOf(change);
  }

  async set(key: string, value: Uint8Array | null, args: VineArguments = {}): Promise<void> {
    await this.#calls.call(VineCommand.set, key, { ...args, value: value && toBase64(value) });
  }

  quorumGet(key: string, quorum: Quorum): Promise<Change | undefined> {
    return this.get(key, { quorum });
  }

  quorumSet(key: string, value: Uint8Array | null, quorum: Quorum): Promise<void> {
    return this.set(key, value, { quorum });
  }

  async keys(): Promise<string[]> {
    const keys = new Set<string>();
    for (let last = { feed: '', cursor: 0, hasMore: true }; last.hasMore;) {
      const { feed, cursor } = last;
      const page = await this.#calls.call<ChangePage>(VineCommand.changes, '', { feed, cursor, keysOnly: true });
      if (page.feed !== feed) keys.clear();
      for (const { key, value } of page.changes) {
        if (value === null) keys.delete(key);
        else keys.add(key);
      }
      last = page;
    }
    return [...keys];
  }

  async members(): Promise<MemberInfo[]> {
    return (await this.#calls.call<MembersReply>(VineCommand.members)).members;
  }

  async ready(): Promise<void> {
    await this.#calls.call(VineCommand.hello);
  }

  watch(key: string | null, changed: (change: Change) => void, failed: Failed): Unwatch {
    return this.#watch((notify) => changeWatch(key ?? '', (change) => notify(changeOf(change))), changed, failed);
  }

  watchMembers(changed: (member: MemberInfo) => void, failed: Failed): Unwatch {
    return this.#watch((notify) => memberWatch(this.#timers, notify), changed, failed);
  }

  async end(): Promise<void> {
    for (const unwatch of this.#watches) unwatch();
    this.#calls.end();
  }

  #watch<T>(stepOf: (notify: (news: T) => void) => WatchStep, changed: (news: T) => void, failed: Failed): Unwatch {
    const step = stepOf((news) => {
      if (this.#watches.has(unwatch)) changed(news);
    });
    const end = this.#repeat(step, (error) => {
      unwatch();
      failed(error);
    });
    const unwatch = (): void => {
      end();
      this.#watches.delete(unwatch);
      if (this.#watches.size === 0) this.#endHeartbeat?.();
    };
    // Heartbeat errors can be ignored, because the same failure also ends the watches, which report it.
    if (this.#watches.size === 0) this.#endHeartbeat = this.#repeat(heartbeat(this.#timers), () => undefined);
    this.#watches.add(unwatch);
    return unwatch;
  }

  /**
   * Runs `step` in a loop until the returned function is called. Retries indefinitely while no node is reachable, and
   * calls `failed` on a permanent error.
   */
  #repeat(step: WatchStep, failed: Failed): Unwatch {
    let hasEnded = false;
    let stop = new AbortController();
    const recover = async (node: VineNode | null, error: KeyvalError): Promise<void> => {
      if (!isNodeLost(error) && error.code !== 'KV_OVERLOADED') throw error;
      // Stay with an overloaded node. It rejects long polls but still returns changes, so the watch falls back to
      // polling.
      if (node !== null && error.code !== 'KV_OVERLOADED') this.#choice.onNodeLost(node);
      stop = new AbortController();
      await delay(this.#timers, RETRY_MS, stop.signal);
    };
    const run = async (): Promise<void> => {
      while (!hasEnded) {
        let node: VineNode | null = null;
        stop = new AbortController();
        try {
          node = await this.#choice.node();
          await step(node, stop);
        } catch (error) {
          if (!hasEnded) await recover(node, error as KeyvalError);
        }
      }
    };
    runWithoutContext(() => void run().catch(failed));
    return () => {
      hasEnded = true;
      stop.abort();
    };
  }
}

function changeOf({ key, value, origin, stamp: [timeMs, counter, writer, number] }: WireChange): Change {
  return { key, value: value === null ? null : fromBase64(value), origin, timeMs, counter, writer, number };
}
