/**
 * The entry point of the liveness thread (see liveness-thread.ts). It monitors the main thread's ticks and
 * sends stall reports to the other nodes while the ticks are overdue. It keeps running when the main thread is
 * busy, but not when the whole process is paused or dead.
 */
import { performance } from 'node:perf_hooks';
import { parentPort, workerData } from 'node:worker_threads';
import type { TlsSettings } from '../../base/ports.ts';
import { Turn } from '../../base/turn.ts';
import type { HelloFields } from '../../protocol/login.ts';
import { tcpTransportOf } from '../net/tcp-transport.ts';
import { systemTimers, threadOriginMs } from '../process/clock.ts';
import { LivenessLink, type LivenessLinkHost } from './liveness-link.ts';
import { checkDelayMs, LivenessWatch } from './liveness-watch.ts';

/** The `workerData` of the liveness thread. */
export interface LivenessWork {
  /** The time of the main thread's last tick on the process-wide clock, in milliseconds modulo 2³². */
  readonly tickedMs: Int32Array<SharedArrayBuffer>;
  /** The host address that the node listens on. */
  readonly host: string;
  readonly secret: Uint8Array | null;
  readonly tls: TlsSettings | null;
}

/** The message that updates the list of nodes to notify and the handshake fields used to log in to them. */
export interface LivenessPeers {
  readonly addresses: readonly string[];
  readonly hello: HelloFields;
}

const { tickedMs, host, secret, tls } = workerData as LivenessWork;
const linkHost: LivenessLinkHost = {
  transport: tcpTransportOf(host, tls),
  turn: new Turn(systemTimers.atTurnEnd),
  secret,
};
const links = new Map<string, LivenessLink>();
let self: HelloFields | null = null;

function updatePeers({ addresses, hello }: LivenessPeers): void {
  self = hello;
  for (const [address, link] of links) {
    if (addresses.includes(address)) continue;
    link.close();
    links.delete(address);
  }
  for (const address of addresses) {
    const link = links.get(address);
    if (link === undefined) links.set(address, new LivenessLink(address, hello, linkHost));
    else link.hello = hello;
  }
  for (const link of links.values()) link.maintain(performance.now());
}

function checkMainThread(): void {
  const nowMs = performance.now();
  const stalledMs = (nowMs + originMs - Atomics.load(tickedMs, 0)) | 0;
  setTimeout(checkMainThread, checkDelayMs(stalledMs));
  for (const link of links.values()) link.maintain(nowMs);
  const peer = self?.peer ?? null;
  if (!watch.check(nowMs, stalledMs) || peer === null) return;
  const { incarnation, nodeId } = peer;
  for (const link of links.values()) link.sendStall({ incarnation, nodeId, stalledMs });
}

const originMs = threadOriginMs();
const watch = new LivenessWatch();
parentPort?.on('message', updatePeers);
checkMainThread();
