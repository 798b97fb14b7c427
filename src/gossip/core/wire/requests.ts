/**
 * Sends and serves gossip requests over TCP. Requests to a member are pipelined on one connection, which is opened on
 * demand, and replies arrive in request order.
 */
import type { GossipContext } from '../context.ts';
import type { Member } from '../members/member.ts';
import { REPLY, REQUEST, type Reply, type Request } from './messages.ts';
import { ignoreStreamError, type Stream } from './stream.ts';
import type { Streams } from './streams.ts';

/**
 * How long an idle connection stays open. Shorter than the serving side's timeout, so that a request is never sent on a
 * connection that the peer is closing.
 */
const IDLE_MS = 5000;
/** The reply timeout. After this long, reconnecting is faster than waiting for TCP's next retransmission. */
const REPLY_MS = 3000;
const WAITING_MAX = 4096;

interface Pipeline {
  readonly stream: Promise<Stream | null>;
  /** The pending reply to the most recent request. The next request waits for it before reading its own reply. */
  last: Promise<Reply | null> | null;
  waiting: number;
  usedMs: number;
}

export class Requests {
  readonly #context: GossipContext;
  readonly #streams: Streams;
  readonly #pipelines = new Map<Member, Pipeline>();

  constructor(context: GossipContext, streams: Streams) {
    this.#context = context;
    this.#streams = streams;
  }

  /**
   * Sends a request to a member. Resolves with null if the connection fails, times out or has too many pending
   * requests.
   */
  async request(member: Member, request: Request): Promise<Reply | null> {
    const pipeline = this.#pipelineTo(member);
    if (pipeline.waiting >= WAITING_MAX) return null;
    pipeline.waiting += 1;
    pipeline.last = replyTo(request, pipeline.stream, pipeline.last).catch(ignoreStreamError);
    const reply = await pipeline.last;
    pipeline.waiting -= 1;
    pipeline.usedMs = this.#context.nowMs;
    if (reply === null && this.#pipelines.get(member) === pipeline) this.#pipelines.delete(member);
    return reply;
  }

  tick(): void {
    for (const [member, pipeline] of this.#pipelines) {
      if (pipeline.waiting > 0 || this.#context.nowMs - pipeline.usedMs < IDLE_MS) continue;
      this.#pipelines.delete(member);
      void pipeline.stream.then((stream) => stream?.close());
    }
  }

  #pipelineTo(member: Member): Pipeline {
    let pipeline = this.#pipelines.get(member);
    if (pipeline === undefined) {
      pipeline = {
        stream: this.#streams.toMember(member, 'requests').catch(ignoreStreamError),
        last: null,
        waiting: 0,
        usedMs: 0,
      };
      this.#pipelines.set(member, pipeline);
    }
    return pipeline;
  }
}

async function replyTo(request: Request, opening: Pipeline['stream'], before: Pipeline['last']): Promise<Reply | null> {
  const stream = await opening;
  if (stream === null) return null;
  stream.timeoutMs = REPLY_MS;
  stream.send(REQUEST, request);
  if (before !== null && (await before) === null) return null;
  return stream.receive(REPLY);
}

/** Replies to the requests on a connection, one at a time. Rejects with a `StreamError` when the connection closes. */
export async function serveRequests(stream: Stream, handle: (request: Request) => Reply): Promise<never> {
  for (;;) {
    stream.send(REPLY, handle(await stream.receive(REQUEST)));
    await stream.flushed();
  }
}
