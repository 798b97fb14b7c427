/** Opens outgoing connections over TCP or WebSocket, with or without TLS, and wraps them as channels. */

import { connect as connectSocket } from 'node:net';
import type { Address, Channel, ChannelHandler, TlsSettings, Transport } from '../../base/ports.ts';
import { withReason } from '../../errors.ts';
import { systemTimers } from '../process/clock.ts';
import { connectTls, handshakeError, PeerHasNoTlsError } from '../tls/tls-client.ts';
import { readingFor, SocketChannel } from './socket-channel.ts';
import { upgradeToWebSocket } from './web-socket/client.ts';

/** Matches any address in 127.0.0.0/8. Several nodes on one machine can each use their own loopback address. */
const LOOPBACK = /^127(?:\.\d{1,3}){3}$/;

interface DialOptions {
  readonly address: Address;
  readonly handlerOf: (channel: Channel) => ChannelHandler;
  readonly timeoutMs: number;
  readonly keepsProcess: boolean;
  readonly localAddress?: string;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Creates the transport for a node that listens on `host`. Connections between loopback addresses use `host` as their
 * source address; otherwise the operating system chooses. `defaultTls` applies when `connect` gets no TLS settings.
 */
export function tcpTransportOf(host: string | null, defaultTls: TlsSettings | null = null): Transport {
  return {
    connect: (address, handlerOf, timeoutMs, tls) => {
      const isLocal = host !== null && LOOPBACK.test(host) && LOOPBACK.test(address.host);
      const from = isLocal ? { localAddress: host } : {};
      return open({ address, handlerOf, timeoutMs, keepsProcess: true, ...from }, tls ?? defaultTls);
    },
  };
}

/** The transport for clients. Its sockets are unref'd, so an idle connection does not keep the process alive. */
export const tcpTransport: Transport = {
  connect: (address, handlerOf, timeoutMs, tls = null, signal = undefined) =>
    open({ address, handlerOf, timeoutMs, keepsProcess: false, signal }, tls),
};

/**
 * Opens a connection. Falls back to plaintext only if the settings allow it and the peer replied with something other
 * than TLS, never after an invalid certificate, a reset or a timeout.
 */
function open(call: DialOptions, tls: TlsSettings | null): Promise<Channel> {
  if (tls?.allowsPlain !== true) return dial(call, tls);
  return dial(call, tls).catch((error) => {
    if (error instanceof PeerHasNoTlsError) return dial(call, null);
    throw error;
  });
}

function dial(
  { address, handlerOf, timeoutMs, keepsProcess, signal, ...from }: DialOptions,
  tls: TlsSettings | null,
): Promise<Channel> {
  return new Promise((resolve, reject) => {
    const reader: { handler: ChannelHandler | null } = { handler: null };
    const { webSocketUrl, ...target } = address;
    const reading = webSocketUrl === undefined ? { onread: readingFor(reader) } : {};
    const options = { ...target, noDelay: true, ...reading, ...from };
    let handshake: 'TLS' | 'WebSocket' = 'TLS';
    const socket = tls === null ? connectSocket(options) : connectTls(options, tls);
    const fail = (error: Error): void => {
      timer.cancel();
      reject(handshake === 'WebSocket' ? withReason(error, { kind: 'http-server' }) : error);
      socket.destroy();
    };
    const timer = systemTimers.after(timeoutMs, () =>
      fail(new Error(`no ${socket.connecting ? 'connection' : `${handshake} handshake`} within ${timeoutMs} ms`)),
    );
    signal?.addEventListener('abort', () => fail(new Error('the connection attempt was cancelled')));
    if (!keepsProcess) {
      timer.keepProcess?.(false);
      // Unref the socket again once it connects, because Node.js creates a new handle for each address that it tries.
      socket.unref().once('connect', () => socket.unref());
    }
    socket.on('error', (error) => {
      timer.cancel();
      reject(tls === null ? error : handshakeError(error, socket));
    });
    const onOpen = (channel: Channel): ChannelHandler => {
      timer.cancel();
      reader.handler = handlerOf(channel);
      return reader.handler;
    };
    socket.once(tls === null ? 'connect' : 'secureConnect', () => {
      if (webSocketUrl === undefined) return void resolve(new SocketChannel(socket, onOpen));
      handshake = 'WebSocket';
      upgradeToWebSocket(socket, webSocketUrl, onOpen).then(resolve, fail);
    });
  });
}
