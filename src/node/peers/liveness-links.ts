/**
 * Sends and receives reports of a blocked main thread. While a node's main thread is blocked, its liveness thread sends
 * STLL frames to the peers on separate connections. The peers, including the commander, then wait 2 s instead of 600 ms
 * before they consider the node down. A process that is suspended entirely sends no reports. Only the main thread
 * renews leases.
 */

import { KeyvalError } from '../../errors.ts';
import type { PeerHello } from '../../protocol/hello-codec.ts';
import { LOGIN_FRAME_LENGTH_MAX } from '../../protocol/limits.ts';
import type { HelloFields } from '../../protocol/login.ts';
import { opcodeName, STLL } from '../../protocol/opcode.ts';
import { readStall, sameIncarnation } from '../../protocol/peer-codec.ts';
import type { Connection, FrameHandler } from '../connection/connection.ts';
import type { NodeContext } from '../context.ts';
import { isAlwaysWatched } from './dormancy.ts';
import type { Peer } from './peer.ts';

/** How long a stall report stays valid. Reports are sent every 100 ms, so one of them may be late or lost. */
export const STALL_REPORT_TTL_MS = 300;

export class LivenessLinks implements FrameHandler {
  readonly #context: NodeContext;
  readonly #handler: Pick<FrameHandler, 'closed'>;
  /** The peer list and identity that were last passed to the liveness thread, used to detect changes. */
  #sent = '';
  readonly #lost: WeakSet<Peer> = new WeakSet();
  #stopped = false;

  /** @param handler notified when a liveness connection closes, like for any other peer connection */
  constructor(context: NodeContext, handler: Pick<FrameHandler, 'closed'>) {
    this.#context = context;
    this.#handler = handler;
  }

  // ---- this node's own stalls

  /**
   * Signals to the liveness thread that the main thread is running, and updates the peers to notify of a stall. These
   * are the neighbors and possible commanders with a control connection, because they know this incarnation.
   */
  tick(hello: () => HelloFields): void {
    const { liveness } = this.#context.ports;
    if (liveness === undefined || this.#stopped) return;
    liveness.ticked();
    if (!this.#context.idle.isMaintenanceDue) return;
    const linked = this.#context.peers.filter((peer) => !this.#lost.delete(peer) && peer.control !== null);
    const addresses = linked
      .filter((peer) => isAlwaysWatched(this.#context, peer) || this.#context.control.isVoter(peer.nodeId))
      .map(({ name }) => name);
    const fields = hello();
    const news = `${fields.peer?.clusterId} ${fields.clusterVersion} ${addresses.join(' ')}`;
    if (news === this.#sent) return;
    this.#sent = news;
    liveness.peers(addresses, fields);
  }

  /**
   * Omits a peer from the next update, so that the thread reconnects. Whatever broke the control connection may have
   * broken the idle liveness connection too, and the thread would not notice.
   */
  linkLost(peer: Peer): void {
    this.#lost.add(peer);
  }

  /** Stops the liveness thread, so that the shutdown is not reported as a stall. */
  stop(): void {
    this.#stopped = true;
    void this.#context.ports.liveness?.close();
  }

  // ---- stalls of peers

  /**
   * Takes over a peer's liveness connection, replacing any previous one.
   * @throws KeyvalError KV_BAD_REQUEST if this incarnation of the peer has not logged in on a regular connection.
   */
  accepted(connection: Connection, hello: PeerHello): void {
    const peer = this.#context.peers.find(({ name }) => name === hello.address) ?? null;
    if (peer === null || peer.incarnation === null || !sameIncarnation(peer.incarnation, 0, hello.incarnation)) {
      throw new KeyvalError(
        'KV_BAD_REQUEST',
        `HELO: ${hello.address} must open a control connection before a liveness connection`,
      );
    }
    peer.liveness?.destroy();
    peer.liveness = connection;
    connection.handler = this;
    connection.peer = peer.index;
    connection.name = peer.name;
    connection.decoder.lengthMax = LOGIN_FRAME_LENGTH_MAX;
  }

  frame(connection: Connection): void {
    const peer = this.#context.peers[connection.peer] as Peer;
    const { opcode, buffer, bodyStart, bodyEnd } = connection.decoder;
    const stall = opcode === STLL ? readStall(buffer, bodyStart, bodyEnd) : null;
    if (stall === null) {
      this.#protocolError(connection, { frame: opcodeName(opcode) });
      return connection.destroy();
    }
    const { incarnation, nodeId, stalledMs } = stall;
    const isPresent = peer.incarnation !== null && sameIncarnation(peer.incarnation, 0, incarnation);
    if (!isPresent || nodeId !== peer.nodeId) return;
    const { nowMs, ports } = this.#context;
    if (!peer.isStalled(nowMs)) ports.log.write('warn', 'peer stalled', { peer: peer.name, forMs: stalledMs });
    peer.stalledUntilMs = nowMs + STALL_REPORT_TTL_MS;
  }

  #protocolError(connection: Connection, what: Readonly<Record<string, unknown>>): void {
    this.#context.ports.log.write('error', 'protocol error of a peer', { peer: connection.name, ...what });
  }

  badLength(connection: Connection, length: number): void {
    this.#protocolError(connection, { frameBytes: length });
  }

  closed(connection: Connection, error: Error | null): void {
    this.#handler.closed(connection, error);
  }
}
