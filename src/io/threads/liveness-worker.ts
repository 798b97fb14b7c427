/**
 * The entry point of the liveness thread (see liveness-thread.ts). It monitors the main thread's progress counter and
 * sends stall reports to the other nodes while the counter does not advance. It keeps running when the main thread is
 * busy, but not when the whole process is paused or dead.
 */
import { performance } from 'node:perf_hooks';
import { parentPort, workerData } from 'node:worker_threads';
import type { TlsSettings } from '../../base/ports.ts';
import { Turn } from '../../base/turn.ts';
import type { HelloFields } from '../../protocol/login.ts';
import { tcpTransportOf } from '../net/tcp-transport.ts';
import { systemTimers } from '../process/clock.ts';
import { LivenessLink, type LivenessLinkHost } from './liveness-link.ts';
import { CHECK_MS, LivenessWatch } from './liveness-watch.ts';

/** The `workerData` of the liveness thread. */
export interface LivenessWork {
  /** The shared counter that the main thread increments periodically to show that it is making progress. */
  readonly rounds: Int32Array<SharedArrayBuffer>;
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

const { rounds, host, secret, tls } = workerData as LivenessWork;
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
}

function checkMainThread(watch: LivenessWatch): void {
  const nowMs = performance.now();
  const stalledMs = watch.check(nowMs, Atomics.load(rounds, 0));
  for (const link of links.values()) link.maintain(nowMs);
  const peer = self?.peer ?? null;
  if (stalledMs === 0 || peer === null) return;
  const { incarnation, nodeId } = peer;
  for (const link of links.values()) link.sendStall({ incarnation, nodeId, stalledMs });
}

const watch = new LivenessWatch(performance.now(), Atomics.load(rounds, 0));
parentPort?.on('message', updatePeers);
setInterval(checkMainThread, CHECK_MS, watch);
