/** Connects a node to the Redis gateway, which is loaded only when the first Redis client arrives. */
import type { Channel, ChannelHandler } from '../base/ports.ts';
import { Clients, type OpenClient } from '../gateway/clients.ts';
import type { Node } from '../node/node.ts';
import type { RedisGateway, RedisSettings } from '../redis/gateway.ts';

/** How long commands that have started may take to finish when the node closes. */
const CLOSE_GRACE_MS = 2000;

export interface NodeRedis {
  accept(channel: Channel): ChannelHandler;
  close(): Promise<void>;
}

export function startRedis(node: Node, settings: RedisSettings, openClient: OpenClient): NodeRedis {
  let gateway: RedisGateway | null = null;
  let loading: Promise<RedisGateway> | null = null;
  let isClosed = false;
  const load = async (): Promise<RedisGateway> => {
    const loaded = await import('../redis/gateway.ts').catch((error: Error) => {
      node.context.log.write('error', 'Redis gateway could not be loaded', { message: error.message });
      throw error;
    });
    gateway = new loaded.RedisGateway(node, settings, new Clients(node.context, openClient));
    return gateway;
  };
  return {
    accept(channel) {
      if (gateway !== null) return gateway.accept(channel);
      if (!isClosed) loading ??= load();
      return deferred(channel, loading ?? Promise.reject(new Error('the node is stopping')));
    },
    async close() {
      isClosed = true;
      await (await loading?.catch(() => null))?.close(CLOSE_GRACE_MS);
    },
  };
}

/** Returns a handler that pauses the channel and holds its events until the gateway has been loaded. */
function deferred(channel: Channel, loading: Promise<RedisGateway>): ChannelHandler {
  let target: ChannelHandler | null = null;
  const events: ((handler: ChannelHandler) => void)[] = [];
  const pass = (event: (handler: ChannelHandler) => void): void =>
    target === null ? void events.push(event) : event(target);
  loading.then(
    (gateway) => {
      target = gateway.accept(channel);
      channel.resume();
      for (const event of events.splice(0)) event(target);
    },
    () => channel.destroy(),
  );
  return {
    received(chunk) {
      if (target !== null) return target.received(chunk);
      const copy = chunk.slice();
      channel.pause();
      pass((handler) => handler.received(copy));
    },
    finished: () => pass((handler) => handler.finished?.()),
    drained: () => pass((handler) => handler.drained()),
    ended: (error) => pass((handler) => handler.ended(error)),
  };
}
