/** The events that a client emits. */
import type { EventEmitter } from 'node:events';
import type { KeyvalError } from '../errors.ts';

/** The payload of the client's `status` event, which reports a change in the connection to one node. */
export interface StatusEvent {
  /** The address of the node. */
  readonly endpoint: string;
  /**
   * The new state of the connection. `refused` means that the handshake was rejected, for example for a wrong secret.
   */
  readonly state: 'connected' | 'disconnected' | 'refused';
  /** The reason why the connection was closed or refused. */
  readonly error?: KeyvalError;
  /**
   * The node that relays the connection because the client cannot reach `endpoint` directly. Set only in the state
   * `connected`.
   */
  readonly relayedBy?: string;
}

/** The events of a client and the arguments of their listeners. */
export interface ClientEvents {
  /** Emitted when {@link Client.connected} has become true. Until then, a listener keeps the process alive. */
  connected: [];
  /** Emitted when {@link Client.connected} has become false, unless the client is closing. It reconnects by itself. */
  disconnected: [];
  /** Emitted when the connection to a node changes state. A listener for this event keeps the process alive. */
  status: [StatusEvent];
  /**
   * Emitted once if the worker thread that renews locks fails. The client then renews locks from the main thread only.
   * Also emitted for the error of a mirror or registration that has no `error` listener, for an invalid value in a
   * mirror that has no `invalid` listener, and when an outage makes `lead` campaign again. Lock calls emit it when
   * they seem to wait for their own caller, or re-enter a lock in a way that may be unsafe. It is emitted once, with
   * KV_WRONG_CLUSTER, if the endpoints lead to separate clusters.
   */
  warning: [KeyvalError];
}

/** Calls `notify` each time that a listener is added or removed, with a function that tells whether an event has any. */
export function watchListeners(
  emitter: EventEmitter,
  notify: (hasListeners: (event: string) => boolean) => void,
): void {
  emitter.on('newListener', (added) => notify((event) => event === added || emitter.listenerCount(event) > 0));
  emitter.on('removeListener', () => notify((event) => emitter.listenerCount(event) > 0));
}
