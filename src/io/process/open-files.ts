/** Derives the maximum number of connections from the process's file descriptor limit (`ulimit -n`). */
import { readdirSync, readFileSync } from 'node:fs';

/** The descriptors reserved for files and threads: this many, or a quarter of the limit if that is less. */
const RESERVED_MAX = 64;
const RESERVED_DIVISOR = 4;

export interface OpenFiles {
  /** The file descriptor limit, or Infinity if there is none or it is unknown. */
  readonly filesMax: number;
  readonly connectionsMax: number;
}

/**
 * Returns the descriptor limit and the number of connections that fit within it. Node.js has already raised the soft
 * limit as far as possible at startup.
 */
export function openFiles(): OpenFiles {
  try {
    const [, text] = /^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8')) ?? [];
    const filesMax = Number(text ?? Infinity);
    const reserved = Math.min(RESERVED_MAX, Math.floor(filesMax / RESERVED_DIVISOR));
    return { filesMax, connectionsMax: Math.max(1, filesMax - readdirSync('/proc/self/fd').length - reserved) };
  } catch {
    return { filesMax: Infinity, connectionsMax: Infinity };
  }
}
