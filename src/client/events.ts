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
  /** Emitted when the connection to a node changes state. A listener for this event keeps the process alive. */
  status: [StatusEvent];
  /**
   * Emitted once if the worker thread that renews locks fails. The client then renews locks from the main thread only.
   * Also emitted for the error of a mirror or registration that has no `error` listener.
   */
  warning: [KeyvalError];
}

/** Calls `notify` with whether `event` has any listeners, each time that may have changed. */
export function watchListeners(emitter: EventEmitter, event: string, notify: (hasListeners: boolean) => void): void {
  emitter.on('newListener', (added) => {
    if (added === event) notify(true);
  });
  emitter.on('removeListener', () => notify(emitter.listenerCount(event) > 0));
}
