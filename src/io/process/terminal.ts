/** Helpers for the controlling terminal of a command-line program. */
import { closeSync, constants, openSync } from 'node:fs';
import { isatty } from 'node:tty';

/** Returns true if this process has a controlling terminal, whether or not its standard streams are connected to it. */
export function hasControllingTerminal(): boolean {
  try {
    closeSync(openSync('/dev/tty', constants.O_RDONLY | constants.O_NONBLOCK));
    return true;
  } catch {
    return false;
  }
}

/**
 * Prevents Node.js from restoring the startup terminal settings at exit, which would undo changes made by another
 * program, such as a pager later in the pipeline. Node.js skips closed descriptors, so this closes the terminal's. Call
 * it immediately before exiting.
 */
export function keepTerminalSettings(): void {
  for (const fd of [0, 1, 2]) if (isatty(fd)) closeSync(fd);
}
