/** WebSocket for servers that tests build from parts. */
import type { Channel, ChannelHandler } from '../../src/base/ports.ts';
import { defaultHttpLimits } from '../../src/io/http/http-connections.ts';
import { HttpServer } from '../../src/io/http/http-server.ts';

/** Returns an HTTP server that passes every WebSocket to `accept` and replies to other requests with 404. */
export function webSocketServer(accept: (channel: Channel) => ChannelHandler): HttpServer {
  return new HttpServer(defaultHttpLimits, (exchange) => exchange.respond(404, null), {
    accept,
    rejectionOf: () => null,
  });
}
