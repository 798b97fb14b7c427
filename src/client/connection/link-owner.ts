/** What a link needs from the client that owns it, and what it reports. */
import type { KeyvalError } from '../../errors.ts';
import type { FrameDecoder } from '../../protocol/frame-decoder.ts';
import type { RoutingTable, Welcome } from '../../protocol/hello-codec.ts';
import type { Operation } from '../requests/operation.ts';
import type { NodeLink } from './node-link.ts';

export interface LinkOwner {
  /** Whether the link's address is in the routing table. */
  isMember(link: NodeLink): boolean;
  /** Whether the caller passed `endpoint` to `connect`. */
  isGiven(endpoint: string): boolean;
  /** Whether the link's node is a primary, or a request is waiting for it. */
  isNeeded(link: NodeLink): boolean;
  /** Returns the endpoints that may be able to relay to the link's node, the most promising first. */
  gatewaysFor(link: NodeLink): readonly string[];
  /** Whether the link's connection can be replaced now without failing a request. */
  canSwitch(link: NodeLink): boolean;
  /**
   * Checks the node's cluster. `isTrusted`: the caller gave the endpoint, or it has led to this cluster before.
   * @throws KeyvalError KV_WRONG_CLUSTER
   */
  admit(welcome: Welcome, isTrusted: boolean): void;
  /** The seed has reached the member at `address`. `handOver` gives the connection to that member's link. */
  seedResolved(seed: NodeLink, address: string, handOver: (member: NodeLink) => void): void;
  /** The link has a new connection, and these requests were unanswered on the previous one. `linkUp` follows. */
  linkReplaced(link: NodeLink, unanswered: readonly Operation[]): void;
  linkUp(link: NodeLink, table: RoutingTable): void;
  /** The connection broke, with these requests unanswered. */
  linkDown(link: NodeLink, unanswered: readonly Operation[], error: KeyvalError): void;
  /** It could not be dialled; it is tried again. */
  linkFailed(link: NodeLink, error: KeyvalError): void;
  /** The node does not want this client: `error` says why. */
  linkRefused(link: NodeLink, error: KeyvalError): void;
  /** The node tells of a newer table, unasked. */
  tablePushed(link: NodeLink, table: RoutingTable): void;
  /** WNTD lies in `bytes[start, end)`. */
  wanted(bytes: Uint8Array, start: number, end: number): void;
  /** LOST lies there. */
  lost(bytes: Uint8Array, start: number, end: number): void;
  /** The body of a COPY with the new value of a key that was lent. */
  copyPushed(body: Uint8Array): void;
  /** A reply to `operation`; its body lies in `frame`. */
  reply(link: NodeLink, operation: Operation, frame: FrameDecoder): void;
}
