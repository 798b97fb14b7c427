/** The interface of the coordination workload's long-lived parts: watches, mirrors and registrations. */
import type { KeyvalError } from '../../../src/errors.ts';

/** The pause before an actor starts again after an error. */
export const RESTART_MS = 1000;

export interface Actor {
  /** The last error that prevented the actor from starting or recovering, if any. */
  readonly error: KeyvalError | null;
  /** Describes how the actor differs from the committed state, or is null if it has caught up. */
  readonly lag: string | null;
  /** Runs until `close` is called. */
  run(): Promise<void>;
  close(): Promise<void>;
}
