/**
 * Sends and serves gossip requests over TCP. Requests to a member are pipelined on one connection, which is opened on
 * demand, and replies arrive in request order.
 */
import type { GossipContext } from '../context.ts';
import type { Member } from '../members/member.ts';
import { REPLY, REQUEST, type Reply, type Request } from './messages.ts';
import { type Stream, streamFailed } from './stream.ts';
import type { Streams } from './streams.ts';

/**
 * How long an idle connection stays open. Shorter than the serving side's timeout, so that a request is never sent on a
 * connection that the peer is closing.
 */
const IDLE_MS = 5000;
/** The reply timeout. After this long, reconnecting is faster than waiting for TCP's next retransmission. */
const REPLY_MS = 3000;
const WAITING_MAX = 4096;

interface Line {
  readonly stream: Promise<Stream | null>;
  /** The pending reply to the most recent request. The next request waits for it before reading its own reply. */
  last: Promise<Reply | null> | null;
  waiting: number;
  usedMs: number;
}

export class Requests {
  readonly #context: GossipContext;
  readonly #streams: Streams;
  readonly #lines = new Map<Member, Line>();

  constructor(context: GossipContext, streams: Streams) {
    this.#context = context;
    this.#streams = streams;
  }

  /**
   * Sends a request to a member. Resolves with null if the connection fails, times out or has too many pending
   * requests.
   */
  async ask(member: Member, request: Request): Promise<Reply | null> {
    const line = this.#lineTo(member);
    if (line.waiting >= WAITING_MAX) return null;
    line.waiting += 1;
    line.last = replyTo(request, line.stream, line.last).catch(streamFailed);
    const reply = await line.last;
    line.waiting -= 1;
    line.usedMs = this.#context.nowMs;
    if (reply === null && this.#lines.get(member) === line) this.#lines.delete(member);
    return reply;
  }

  tick(): void {
    for (const [member, line] of this.#lines) {
      if (line.waiting > 0 || this.#context.nowMs - line.usedMs < IDLE_MS) continue;
      this.#lines.delete(member);
      void line.stream.then((stream) => stream?.close());
    }
  }

  #lineTo(member: Member): Line {
    let line = this.#lines.get(member);
    if (line === undefined) {
      line = {
        stream: this.#streams.toMember(member, 'requests').catch(streamFailed),
        last: null,
        waiting: 0,
        usedMs: 0,
      };
      this.#lines.set(member, line);
    }
    return line;
  }
}

async function replyTo(request: Request, opening: Line['stream'], before: Line['last']): Promise<Reply | null> {
  const stream = await opening;
  if (stream === null) return null;
  stream.timeoutMs = REPLY_MS;
  stream.send(REQUEST, request);
  if (before !== null && (await before) === null) return null;
  return stream.receive(REPLY);
}

/** Replies to the requests on a connection, one at a time. Rejects with a `StreamError` when the connection closes. */
export async function serveRequests(stream: Stream, answer: (request: Request) => Reply): Promise<never> {
  for (;;) {
    stream.send(REPLY, answer(await stream.receive(REQUEST)));
    await stream.flushed();
  }
}
