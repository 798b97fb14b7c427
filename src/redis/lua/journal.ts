/**
 * The replies that a script has received. The interpreter is deterministic, so a suspended script returns to its
 * position by running again on them, without repeating its commands (X24).
 */
import type { Reply } from '../reply.ts';

/** A command that can be suspended after each step. */
export type CommandSteps = Iterator<void, Reply>;

export class Journal {
  readonly replies: Reply[] = [];
  /** The remaining steps of the command that follows the recorded ones, if it was suspended halfway. */
  unfinished: CommandSteps | null = null;
  /**
   * True if the script runs under a watchdog. The heap differs under a watchdog, and with it the order of a table whose
   * keys are tables.
   */
  hasWatchdog = false;
  /** The size of the recorded commands, which counts against the script's memory. */
  exportedBytes = 0;
  /** The number of keys that SCAN and KEYS have found. */
  listedKeys = 0;
  /** False once the journal has stopped recording. */
  isComplete = true;
  /** True while a command may have effects that neither `replies` nor `unfinished` accounts for. */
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
    this.unfinished = null;
    this.hasWatchdog = true;
    this.exportedBytes = 0;
    this.listedKeys = 0;
    this.isComplete = true;
    this.isInCommand = false;
  }
}
