/**
 * Writes to a TCP socket's file descriptor instead of its stream. The stream makes the same system call, but it also
 * creates a request object and a Buffer and schedules a tick, which is a large part of the cost of a small reply.
 *
 * Node.js does not document `_handle.fd`, so each socket is checked before its descriptor is used. A socket that fails
 * the check is written through its stream.
 */
import { fstatSync, writeSync } from 'node:fs';
import type { Socket } from 'node:net';

export const NO_DESCRIPTOR = -1;

/**
 * Returns the descriptor of a connected socket without TLS, or NO_DESCRIPTOR if it has no usable one, as on Windows.
 * The descriptor is valid only until the socket is destroyed.
 */
export function descriptorOf(socket: Socket): number {
  if ('encrypted' in socket || socket.connecting) return NO_DESCRIPTOR;
  const descriptor = (socket as { _handle?: { readonly fd?: unknown } | null })._handle?.fd;
  if (typeof descriptor !== 'number' || descriptor < 0) return NO_DESCRIPTOR;
  try {
    return fstatSync(descriptor).isSocket() ? descriptor : NO_DESCRIPTOR;
  } catch {
    return NO_DESCRIPTOR;
  }
}

/**
 * Writes as much of `bytes` as the kernel accepts without blocking, and returns that number of bytes. Returns 0 on any
 * error, which leaves it to the stream to retry or report it. The stream must be empty, or the bytes would overtake its
 * data.
 */
export function writeDirectly(descriptor: number, bytes: Uint8Array): number {
  try {
    return writeSync(descriptor, bytes, 0, bytes.length);
  } catch {
    return 0;
  }
}
