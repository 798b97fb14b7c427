/** Opens and accepts a gossip member's TCP connections, and limits how many are open. */
import { parseAddress } from '../../../base/address.ts';
import type { Channel, ChannelHandler } from '../../../base/ports.ts';
import type { GossipContext } from '../context.ts';
import { PENDING_HANDSHAKES_MAX, VALUE_BYTES_MAX } from '../limits.ts';
import type { Member } from '../members/member.ts';
import type { Handshake } from './handshake.ts';
import { PURPOSE, type Purpose } from './messages.ts';
import { ignoreStreamError, Stream, StreamError } from './stream.ts';

/** The connect timeout, long enough to survive one lost SYN packet. */
const CONNECT_MS = 2500;
const STREAMS_MAX = 2048;
const BYTES_MAX: Record<Purpose, number> = { requests: 2 * VALUE_BYTES_MAX, exchange: 8 * 1024 * 1024 };

export class Streams {
  readonly #context: GossipContext;
  readonly #handshake: Handshake;
  readonly #all = new Set<Stream>();
  readonly #unauthenticated = new Set<Stream>();

  constructor(context: GossipContext, handshake: Handshake) {
    this.#context = context;
    this.#handshake = handshake;
  }

  /** Connects to whichever member listens at `address`, which may turn out to be this member itself. */
  async toAddress(address: string, purpose: Purpose): Promise<Stream> {
    const stream = await this.#dial(address);
    return stream.id === this.#context.id ? stream : declarePurpose(stream, purpose);
  }

  /**
   * Connects to a specific run of a member, rejecting any other process found at its addresses (V9). Dials the address
   * of the last successful connection if there is one, and otherwise all of its addresses in parallel.
   */
  async toMember(member: Member, purpose: Purpose): Promise<Stream> {
    const addresses = member.connectsAt === null ? member.routes : [member.connectsAt];
    let isReached = false;
    const tries = addresses.map(async (address) => {
      const stream = await this.#dial(address);
      if (isReached || !member.recordReply(stream.id, address)) {
        stream.close();
        throw new StreamError('a different process replied at this address, or another address connected first');
      }
      isReached = true;
      return stream;
    });
    const stream = await Promise.any(tries).catch(({ errors }: AggregateError) => {
      errors.forEach(ignoreStreamError);
      return null;
    });
    member.connectsAt = stream?.calledAt ?? null;
    if (stream === null) throw new StreamError(`member ${member.name} is not reachable at any of its addresses`);
    return declarePurpose(stream, purpose);
  }

  accept(channel: Channel, serve: (stream: Stream, purpose: Purpose) => Promise<unknown>): ChannelHandler {
    const stream = this.#streamOn(channel);
    this.#unauthenticated.add(stream);
    const { unauthenticatedMax = PENDING_HANDSHAKES_MAX } = this.#context.settings;
    if (this.#unauthenticated.size > unauthenticatedMax) this.#unauthenticated.values().next().value?.close();
    const run = async (): Promise<void> => {
      if (this.#context.isStopped || this.#all.size > STREAMS_MAX) return;
      if (!this.#handshake.admitSender(channel.remoteAddress)) return;
      await stream.acceptGreeting();
      const purpose = await stream.receive(PURPOSE);
      this.#unauthenticated.delete(stream);
      stream.bytesMax = BYTES_MAX[purpose];
      await serve(stream, purpose);
    };
    void run()
      .catch(ignoreStreamError)
      .finally(() => stream.close());
    return stream;
  }

  close(): void {
    for (const stream of this.#all) stream.close();
  }

  async #dial(address: string): Promise<Stream> {
    const parsed = parseAddress(address);
    if (parsed === null) throw new StreamError('the address is not a valid host:port');
    if (!this.#handshake.isAllowedAddress(address))
      throw new StreamError(
        `gossip without a secret connects only to ${this.#context.settings.isLoopbackOnly ? '' : 'private and '}loopback addresses; configure a secret`,
      );
    if (this.#context.isStopped) throw new StreamError('this gossip member has shut down');
    let stream!: Stream;
    const handlerOf = (channel: Channel): Stream => {
      stream = this.#streamOn(channel);
      return stream;
    };
    await this.#context.ports.transport.connect(parsed, handlerOf, CONNECT_MS).catch((error: Error) => {
      throw new StreamError(error.message);
    });
    if (this.#context.isStopped) stream.close();
    await stream.greet(address).catch((error: Error) => {
      ignoreStreamError(error);
      throw new StreamError(
        `${error.message}; check that the peer is a gossip member with the same cluster name and secret`,
      );
    });
    return stream;
  }

  #streamOn(channel: Channel): Stream {
    const stream = new Stream(this.#context, this.#handshake, channel, (closed) => {
      this.#all.delete(closed);
      this.#unauthenticated.delete(closed);
    });
    this.#all.add(stream);
    return stream;
  }
}

function declarePurpose(stream: Stream, purpose: Purpose): Stream {
  stream.bytesMax = BYTES_MAX[purpose];
  stream.send(PURPOSE, purpose);
  return stream;
}
