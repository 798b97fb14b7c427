/** What a client tells those who listen to it. */
import type { EventEmitter } from 'node:events';
import type { KeyvalError } from '../errors.ts';

/** State of the connection to one node. */
export interface StatusEvent {
  readonly endpoint: string;
  readonly state: 'connected' | 'disconnected' | 'refused';
  readonly error?: KeyvalError;
  /** With `connected`: the node that relays the connection, because the client cannot reach `endpoint` directly. */
  readonly relayedBy?: string;
}

export interface ClientEvents {
  status: [StatusEvent];
  /** Told once: the thread that renews locks has failed; the client goes on without it. */
  warning: [KeyvalError];
}

/** Tells whether anybody listens to `event`, each time that it may have changed. */
export function watchListeners(emitter: EventEmitter, event: string, notify: (isHeard: boolean) => void): void {
  emitter.on('newListener', (added) => {
    if (added === event) notify(true);
  });
  emitter.on('removeListener', () => notify(emitter.listenerCount(event) > 0));
}
