/**
 * The replies that a script has received. The interpreter is deterministic, so a suspended script returns to its
 * position by running again on them, without repeating its commands (X24).
 */
import type { Reply } from '../reply.ts';

export class Journal {
  readonly replies: Reply[] = [];
  /**
   * True if the script runs under a watchdog. The heap differs under a watchdog, and with it the order of a table whose
   * keys are tables.
   */
  hasWatchdog = false;
  /** The size of the recorded commands, which counts against the script's memory. */
  exportedBytes = 0;
  /** False once the journal has stopped recording. */
  isComplete = true;
  /** True while a command may have effects whose reply is not recorded. */
  isInCommand = false;
  /** The number of commands that the current attempt has reached. */
  position = 0;

  get isReplaying(): boolean {
    return this.position < this.replies.length;
  }

  get canResume(): boolean {
    return this.isComplete && !this.isInCommand;
  }

  record(reply: Reply, exportedBytes: number): void {
    if (this.isComplete) this.replies.push(reply);
    this.exportedBytes = exportedBytes;
    this.isInCommand = false;
  }

  /** Empties the journal for a script that starts again under a watchdog. */
  restart(): void {
    this.replies.length = 0;
    this.hasWatchdog = true;
    this.exportedBytes = 0;
    this.isComplete = true;
    this.isInCommand = false;
  }
}
