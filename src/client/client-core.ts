/** The internals of a client on which its listings, watches and recipes are built. */
import type { KeyvalError } from '../errors.ts';
import type { Fence } from './input/fence.ts';
import type { Key } from './input/key-buffer.ts';
import type { LockOptions, LockSettings } from './input/lock-options.ts';
import type { ClientSettings } from './input/options.ts';
import type { HeldLock } from './locks/held-lock.ts';
import type { Lock } from './locks/lock.ts';
import type { ClosingTime } from './requests/closing-time.ts';
import type { Dispatcher } from './requests/dispatcher.ts';
import type { Operation } from './requests/operation.ts';
import type { WatchRoutes } from './watch/routes.ts';

/** @internal Its functions may be called without the object. */
export interface ClientCore<V> {
  readonly dispatcher: Dispatcher;
  /** The settings when the core was first used. The client may have lowered its lease since then. */
  readonly settings: ClientSettings<V>;
  readonly closingTime: ClosingTime;
  watchRoutes(): WatchRoutes;
  submit(operation: Operation, signal: AbortSignal | undefined): void;
  /** Returns the lock of this client that a fence refers to, or null if there is none. */
  heldUnder(fence: Fence): HeldLock | null;
  pausedMs(): number;
  /**
   * Acquires a lock outside any flow, so that it is neither reentrant nor part of a deadlock search. It throws
   * synchronously if an option is out of range. The caller must have checked the names and types of the options.
   */
  lock(
    key: Key,
    options: LockOptions,
    special?: Partial<Pick<LockSettings, 'flags' | 'permits' | 'progress'>>,
  ): Promise<Lock<V>>;
  /** Emits the client's `warning` event. */
  warn(error: KeyvalError): void;
  /** Calls `listener` when the client starts to close, and returns a function that removes the listener. */
  onClose(listener: () => void): () => void;
}
