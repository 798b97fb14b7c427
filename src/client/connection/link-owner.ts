/**
 * The interface through which a `NodeLink`, the client's link to one node, queries its dispatcher and reports events.
 */
import type { KeyvalError } from '../../errors.ts';
import type { FrameDecoder } from '../../protocol/frame-decoder.ts';
import type { RoutingTable, Welcome } from '../../protocol/hello-codec.ts';
import type { Operation } from '../requests/operation.ts';
import type { NodeLink } from './node-link.ts';

export interface LinkOwner {
  /** Returns true if the link's address is in the routing table. */
  isMember(link: NodeLink): boolean;
  /** Returns true if the application passed `endpoint` to `connect`. */
  isGiven(endpoint: string): boolean;
  /** Returns true if the link's node is a primary or a request is waiting for it. */
  isNeeded(link: NodeLink): boolean;
  /** Returns the endpoints that may be able to relay a connection to the link's node, best candidate first. */
  gatewaysFor(link: NodeLink): readonly string[];
  /** Returns true if the link's connection can be replaced now without failing a request. */
  canSwitch(link: NodeLink): boolean;
  /**
   * Checks that a node belongs to the expected cluster. `isTrusted` is true if the endpoint was passed to `connect` or
   * has led to this cluster before.
   * @throws KeyvalError KV_WRONG_CLUSTER if the node belongs to another cluster.
   */
  admit(welcome: Welcome, isTrusted: boolean): void;
  /**
   * Called when a seed endpoint turns out to lead to the member at `address`. `handOver` transfers the connection to
   * that member's link.
   */
  seedResolved(seed: NodeLink, address: string, handOver: (member: NodeLink) => void): void;
  /**
   * Called when the link has switched to a new connection, with the requests that were pending on the previous one.
   * `linkUp` is called next.
   */
  linkReplaced(link: NodeLink, unanswered: readonly Operation[]): void;
  linkUp(link: NodeLink, table: RoutingTable): void;
  /** Called when the connection has broken, with the requests that were pending on it. */
  linkDown(link: NodeLink, unanswered: readonly Operation[], error: KeyvalError): void;
  /** Called when the node could not be reached. The link keeps retrying. */
  linkFailed(link: NodeLink, error: KeyvalError): void;
  /** Called when the login was rejected, with the reason in `error`. */
  linkRefused(link: NodeLink, error: KeyvalError): void;
  /** Called when the node pushes a routing table. */
  tablePushed(link: NodeLink, table: RoutingTable): void;
  /**
   * Called when the node reports that another session is waiting for one of this client's locks. The WNTD body is in
   * `bytes[start, end)`.
   */
  onLockWanted(bytes: Uint8Array, start: number, end: number): void;
  /** Called when the node reports that this client has lost a lock. The LOST body is in `bytes[start, end)`. */
  onLockLost(bytes: Uint8Array, start: number, end: number): void;
  /**
   * Called when the node pushes the new value of a key that this client caches. `body` is the body of the COPY frame.
   */
  copyPushed(body: Uint8Array): void;
  /** Called with each `frame` that is a reply to `operation`. */
  reply(link: NodeLink, operation: Operation, frame: FrameDecoder): void;
}
