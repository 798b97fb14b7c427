/** How many connections the system lets this process have: each is an open file (`ulimit -n`), and a node needs others, too. */
import { readdirSync, readFileSync } from 'node:fs';

/** For files, threads and what else is opened later; a quarter of very few. */
const KEPT_FREE_MAX = 64;
const KEPT_FREE_PART = 4;

export interface OpenFiles {
  /** Infinity: there is no limit, or this system does not tell. */
  readonly filesMax: number;
  readonly connectionsMax: number;
}

/** Node.js has raised the limit at its start as far as it may. */
export function openFiles(): OpenFiles {
  try {
    const [, text] = /^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8')) ?? [];
    const filesMax = Number(text ?? Infinity);
    const keptFree = Math.min(KEPT_FREE_MAX, Math.floor(filesMax / KEPT_FREE_PART));
    return { filesMax, connectionsMax: Math.max(1, filesMax - readdirSync('/proc/self/fd').length - keptFree) };
  } catch {
    return { filesMax: Infinity, connectionsMax: Infinity };
  }
}
