/** The terminal of a command-line program. */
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
 * Call this immediately before exiting. Node.js restores the terminal settings that it found at startup, which would undo
 * what another program, such as a pager later in the pipeline, has set since. It skips descriptors that are closed.
 */
export function keepTerminalSettings(): void {
  for (const fd of [0, 1, 2]) if (isatty(fd)) closeSync(fd);
}
