/**
 * Benchmarks WebSocket framing in the `ws` package, both in memory and over a loopback socket. It measures the client
 * masking a copy of each payload, as it does when sending a Buffer, and the server unmasking it.
 */
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import type { Writable } from 'node:stream';
import * as ws from 'ws';
import { check, type HotPath } from '../tools/bench/micro/paths.ts';

/** `ws` exports these classes but has no type declarations for them. */
const { Receiver, Sender } = ws as unknown as {
  readonly Receiver: new (options: { isServer: boolean; allowSynchronousEvents: boolean }) => Writable;
  readonly Sender: { frame(data: Buffer, options: Readonly<Record<string, unknown>>): Buffer[] };
};

const BINARY = 2;
/** The approximate number of payload bytes per timed call. Small frames are batched to reach this size. */
const CALL_BYTES: number = 256 * 1024;
const FRAMES_MAX = 500;
/** The maximum number of frames in flight on the echo connection. */
const WINDOW_MAX = 64;

export function framesPerCall(payloadBytes: number): number {
  return Math.max(1, Math.min(FRAMES_MAX, Math.floor(CALL_BYTES / payloadBytes)));
}

/** Returns a deterministic payload of the given size. */
export function payloadOf(bytes: number): Buffer {
  return Buffer.from(Uint8Array.from({ length: bytes }, (_, i) => (i * 31 + (i >>> 8)) & 255));
}

export function masking(payloadBytes: number): HotPath {
  const payload = payloadOf(payloadBytes);
  const operations = framesPerCall(payloadBytes);
  const frameBytes = maskedFrame(payload).length;
  const run = (): void => {
    let bytes = 0;
    for (let i = 0; i < operations; i++) bytes += maskedFrame(payload).length;
    check(bytes, operations * frameBytes, 'bytes of the masked frames');
  };
  return { name: 'mask', operations, run };
}

export function unmasking(payloadBytes: number): HotPath {
  const payload = payloadOf(payloadBytes);
  const operations = framesPerCall(payloadBytes);
  const frame = maskedFrame(payload);
  const receiver = new Receiver({ isServer: true, allowSynchronousEvents: true });
  let right = 0;
  receiver.on('message', (message: Buffer) => {
    if (isRight(message, payload)) right++;
  });
  const run = (): void => {
    right = 0;
    // The receiver unmasks in place, so each write needs a copy of the frame. The copy costs the same in every mode.
    for (let i = 0; i < operations; i++) receiver.write(Buffer.from(frame));
    check(right, operations, 'frames that came out as they went in');
  };
  return { name: 'unmask', operations, run };
}

function maskedFrame(payload: Buffer): Buffer {
  return Buffer.concat(Sender.frame(payload, { fin: true, opcode: BINARY, mask: true, readOnly: true, rsv1: false }));
}

/**
 * Returns true if the message matches the payload in length and in its first and last byte. A full comparison would
 * dominate the measured time.
 */
function isRight(message: Buffer, payload: Buffer): boolean {
  return message.length === payload.length && message[0] === payload[0] && message.at(-1) === payload.at(-1);
}

export interface Echo extends AsyncDisposable {
  /** Sends `payload` in the given number of frames, and resolves when all of them have been echoed. */
  exchange(payload: Buffer, frames: number): Promise<void>;
}

/**
 * Starts a WebSocket echo server on a loopback port and connects a client. Both run in this process, so its CPU time
 * includes both ends.
 */
export async function openEcho(): Promise<Echo> {
  const options = { perMessageDeflate: false, maxPayload: 2 ** 26, allowSynchronousEvents: true };
  const server = new ws.WebSocketServer({ ...options, host: '127.0.0.1', port: 0 });
  server.on('connection', (socket) => socket.on('message', (message) => socket.send(message, { binary: true })));
  await once(server, 'listening');
  const client = new ws.WebSocket(`ws://127.0.0.1:${(server.address() as AddressInfo).port}`, options);
  await once(client, 'open');
  return {
    exchange: (payload, frames) => {
      const { promise, resolve, reject } = Promise.withResolvers<void>();
      let [sent, back] = [0, 0];
      const send = (): void => {
        sent += 1;
        client.send(payload);
      };
      client.removeAllListeners('message').on('message', (message: Buffer) => {
        back += 1;
        if (!isRight(message, payload)) reject(new Error('the echo sent back something else'));
        else if (sent < frames) send();
        else if (back === frames) resolve();
      });
      client.onclose = () => reject(new Error('the echo closed the connection'));
      while (sent < Math.min(frames, WINDOW_MAX)) send();
      return promise;
    },
    [Symbol.asyncDispose]: async () => {
      client.close();
      await once(client, 'close');
      server.close();
      await once(server, 'close');
    },
  };
}
