/**
 * Serves clients' VINE requests from the node's gossip member. It does not depend on the commander or on any primary,
 * so it keeps working while the node is partitioned from the cluster.
 */
import { Shares } from '../../base/shares.ts';
import { KeyvalError } from '../../errors.ts';
import type { Connection } from '../../node/connection/connection.ts';
import { replyFail } from '../../node/connection/reply.ts';
import type { NodeContext } from '../../node/context.ts';
import { VIND } from '../../protocol/opcode.ts';
import {
  compareWireStamps,
  fromBase64,
  VineCommand,
  type WireChange,
  type WireStamp,
} from '../../protocol/vine-codec.ts';
import type { Gossip } from '../core/gossip.ts';
import type { Change, GossipListener, MemberInfo } from '../core/ports.ts';
import type { MemberMap } from '../vine/member/member-map.ts';
import { ChangeFeed, pageOfAll, pageOfKey, wireChange } from './change-feed.ts';
import { EVERY_KEY, LongPolls } from './long-polls.ts';
import { malformedVine, readVineRequest, type VineRequest } from './vine-request.ts';

/** The limit on concurrent quorum calls across all clients. It bounds memory, because each call may hold a value. */
const QUORUM_CALLS_MAX = 2048;
const QUORUM_CALLS_PER_CONNECTION_MAX = 1024;
/** The fixed cost charged to a connection for each request, in the fair-scheduling units of fair-share.ts. */
const REQUEST_UNITS = 16;

const utf8 = new TextEncoder();

interface Call extends VineRequest {
  readonly from: Connection;
  readonly messageId: number;
}

export class VineServer implements GossipListener {
  readonly #context: NodeContext;
  /** Used for quorum calls, because it delays them until the member has completed its initial state sync. */
  readonly #map: MemberMap;
  readonly #polls: LongPolls;
  /** The incarnation IDs of the members that were last reported to listeners as alive (V11). */
  readonly #announced: Set<string> = new Set();
  readonly #quorumCallsOf: WeakMap<Connection, number> = new WeakMap();
  #gossip: Gossip | null = null;
  #feed: ChangeFeed = new ChangeFeed('');
  readonly #quorumCalls: Shares;

  constructor(context: NodeContext, map: MemberMap) {
    this.#map = map;
    this.#context = context;
    this.#polls = new LongPolls(context.ports.timers, context.access);
    this.#quorumCalls = new Shares(context.access);
  }

  /** Switches to a newly created gossip member and resets the change feed. With null, further requests are declined. */
  use(gossip: Gossip | null): void {
    this.#gossip = gossip;
    this.#feed = new ChangeFeed(gossip?.members()[0]?.incarnation ?? '');
    this.#announced.clear();
    this.#polls.wakeAll();
  }

  changed(change: Change): void {
    this.#feed.add(change);
    this.#polls.changed(change.key);
  }

  memberChanged({ incarnation, state }: MemberInfo): void {
    if (state === 'alive') this.#announced.add(incarnation);
    else this.#announced.delete(incarnation);
  }

  request(from: Connection, messageId: number, body: Uint8Array): void {
    from.units += REQUEST_UNITS;
    try {
      const call = { ...readVineRequest(body), from, messageId };
      // After this deadline the client has failed over to another node. Applying its write now could overwrite the
      // client's later writes.
      const isLate = call.untilMs !== undefined && this.#context.ports.clock.monotonicMs() > call.untilMs;
      if (isLate) this.#reply(call, { declined: 'received the request after its deadline' });
      else if (this.#gossip !== null) this.#serve(this.#gossip, call);
      else this.#reply(call, { declined: this.#context.clusterMap ? 'is stopping' : 'has not joined a cluster yet' });
    } catch (error) {
      replyWithError(from, messageId, error);
    }
  }

  #serve(gossip: Gossip, call: Call): void {
    switch (call.command) {
      case VineCommand.hello:
        return this.#reply(call, { isSynced: gossip.isSynced });
      case VineCommand.get:
        return this.#get(gossip, call);
      case VineCommand.set:
        return this.#set(gossip, call);
      case VineCommand.changes:
        return this.#changes(call);
      case VineCommand.members:
        return this.#reply(call, { members: gossip.members(), announced: [...this.#announced] });
      default:
        throw malformedVine(`unknown command ${call.command}`);
    }
  }

  #get(gossip: Gossip, call: Call): void {
    const { key, quorum, since } = call;
    const found = (change: Change | undefined): object => ({ change: change && wireChange(change) });
    if (quorum !== undefined) this.#replyLater(call, () => this.#map.quorumGet(key, quorum).then(found));
    else
      this.#reply(call, since === undefined ? found(gossip.get(key)) : { change: changeAtOrAfter(gossip, key, since) });
  }

  #set(gossip: Gossip, call: Call): void {
    const { key, quorum } = call;
    const value = typeof call.value === 'string' ? fromBase64(call.value) : null;
    if (quorum !== undefined)
      return this.#replyLater(call, () => this.#map.quorumSet(key, value, quorum).then(() => ({})));
    gossip.set(key, value);
    this.#reply(call, {});
  }

  #changes(call: Call): void {
    const { from, messageId, key, cursor = 0, waitMs = 0, keysOnly = false } = call;
    const feed = this.#feed;
    const isKnown = call.feed === feed.id;
    const after = isKnown ? cursor : 0;
    const page = key === EVERY_KEY ? pageOfAll(feed, after, from, keysOnly) : pageOfKey(feed, after, key);
    const hasChanges = !isKnown || page.hasMore || page.changes.length > 0 || page.floor > after;
    if (hasChanges || waitMs === 0) return this.#reply(call, page);
    if (!this.#polls.add(from, key, waitMs, () => this.#reply({ from, messageId }, page)))
      throw new KeyvalError(
        'KV_OVERLOADED',
        'this node has too many pending long polls from gossip listeners; use fewer listeners',
      );
  }

  #replyLater(call: Call, run: () => Promise<object>): void {
    if (!this.#quorumCalls.admits(call.from.userId, 1, QUORUM_CALLS_MAX))
      throw new KeyvalError(
        'KV_OVERLOADED',
        `this node has reached its limit of ${QUORUM_CALLS_MAX} concurrent quorum calls; retry later`,
      );
    if ((this.#quorumCallsOf.get(call.from) ?? 0) >= QUORUM_CALLS_PER_CONNECTION_MAX)
      throw new KeyvalError(
        'KV_OVERLOADED',
        `this client has reached its limit of ${QUORUM_CALLS_PER_CONNECTION_MAX} concurrent quorum calls; wait for some to finish`,
      );
    const running = run();
    this.#countQuorumCalls(call.from, 1);
    void running
      .then(
        (result) => this.#reply(call, result),
        (error) => replyWithError(call.from, call.messageId, error),
      )
      .finally(() => this.#countQuorumCalls(call.from, -1));
  }

  #countQuorumCalls(from: Connection, more: number): void {
    this.#quorumCalls.add(from.userId, more);
    this.#quorumCallsOf.set(from, (this.#quorumCallsOf.get(from) ?? 0) + more);
  }

  #reply({ from, messageId }: Pick<Call, 'from' | 'messageId'>, result: object): void {
    if (from.closed) return;
    const body = utf8.encode(JSON.stringify({ ...result, nowMs: Math.floor(this.#context.ports.clock.monotonicMs()) }));
    from.frames.begin(VIND, messageId);
    from.frames.bytes(body, 0, body.length);
    from.frames.end();
  }
}

/**
 * Returns the state of a key if it is at least as new as the write `since`, or undefined if this member has not caught
 * up that far. If the member has seen that write but no longer holds it, the key is reported as deleted (V15).
 */
function changeAtOrAfter(gossip: Gossip, key: string, since: WireStamp): WireChange | undefined {
  const last = gossip.last(key);
  const change = last && wireChange(last);
  if (change !== undefined && compareWireStamps(change.stamp, since) >= 0) return change;
  const [, , writer, number] = since;
  return gossip.hasSeen(writer, number) ? { key, value: null, origin: gossip.name, stamp: since } : undefined;
}

function replyWithError(to: Connection, messageId: number, error: unknown): void {
  replyFail(to, messageId, error instanceof KeyvalError ? error.code : 'KV_INTERNAL', (error as Error).message);
}
