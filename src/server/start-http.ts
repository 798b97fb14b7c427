/** Sets up a node's HTTP server and connects it to the HTTP routes and the WebSocket endpoint. */

import type { OpenClient } from '../gateway/clients.ts';
import type { MemberMap } from '../gossip/vine/member/member-map.ts';
import { type HttpSettings, WebSocketGate } from '../http/browsers.ts';
import type { LoadUiFiles } from '../http/dashboard.ts';
import { Gateway } from '../http/gateway.ts';
import { defaultHttpLimits } from '../io/http/http-connections.ts';
import { HttpServer } from '../io/http/http-server.ts';
import type { OnHttp } from '../io/net/acceptor.ts';
import type { Node } from '../node/node.ts';

/** How long in-flight HTTP requests may take to finish when the node closes. */
const CLOSE_GRACE_MS = 2000;

/** The least memory for buffered bodies. However little the process has left, the largest value must fit. */
const BODY_BYTES_MIN = 64 * 1024 * 1024;

export interface NodeHttp {
  readonly accept: OnHttp;
  close(): Promise<void>;
}

const loadUiFiles: LoadUiFiles = async () => (await import('../io/http/ui-files.ts')).uiFiles;

export function startHttp(
  node: Node,
  settings: HttpSettings,
  openClient: OpenClient,
  gossipMap: MemberMap | null,
): NodeHttp {
  // HTTP gets at most a quarter of the file descriptors, so that most remain for native clients and other nodes.
  const files = node.context.settings.connectionsFit ?? Number.POSITIVE_INFINITY;
  const connectionsMax = Math.min(defaultHttpLimits.connectionsMax, Math.ceil(files / 4));
  const unauthenticatedMax = Math.min(defaultHttpLimits.unauthenticatedMax, Math.ceil(files / 8));
  const gateway = new Gateway(node, settings, openClient, gossipMap, loadUiFiles);
  const server = new HttpServer(
    {
      ...defaultHttpLimits,
      connectionsMax,
      unauthenticatedMax,
      get bodyBytesMax(): number {
        return Math.min(defaultHttpLimits.bodyBytesMax, Math.max(BODY_BYTES_MIN, node.context.memory.bufferBytesMax));
      },
    },
    gateway.serve.bind(gateway),
    new WebSocketGate(node, settings),
  );
  node.connections.listing.addSource({ connections: server.connections, describe: (one) => one.describe() });
  return {
    accept: server.accept.bind(server),
    close: () => server.close(CLOSE_GRACE_MS).then(() => gateway.close()),
  };
}
