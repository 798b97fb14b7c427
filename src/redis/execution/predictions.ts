/**
 * Predicts the state of a key, so that a script can skip its read (X19). The prediction is what this node last committed,
 * or else that the key does not exist. That is right for the usual scripts that acquire and release a lock.
 */
import { ABSENT, type ReadEntry } from '../../client/transactions/attempt.ts';
import type { Call } from '../commands/command.ts';
import { bytesOfValue, type Change, sizeOfValue } from './overlay.ts';

const ENTRIES_MAX = 4096;
/** The size limit of a remembered key together with its value. */
const ENTRY_BYTES_MAX = 512;
/** A script is predictable after this many consecutive runs in which a prediction was, or would have been, useful. */
const STREAK_MIN = 3;

export class Predictions {
  readonly #entries: Map<string, ReadEntry> = new Map();
  /** The current streak of each script, by its hash, and of each other command, by its name. */
  readonly #streaks: Map<string, number> = new Map();

  /** Returns the predicted state of a key. Its TTL is unknown. */
  entryOf(key: string): ReadEntry {
    return this.#entries.get(key) ?? ABSENT;
  }

  isPredictable(call: Call): boolean {
    return (this.#streaks.get(nameOf(call)) ?? 0) >= STREAK_MIN;
  }

  score(call: Call, wasUseful: boolean): void {
    const name = nameOf(call);
    if (!wasUseful) return void this.#streaks.delete(name);
    if (this.#streaks.size >= ENTRIES_MAX) this.#streaks.clear();
    this.#streaks.set(name, Math.min(STREAK_MIN, (this.#streaks.get(name) ?? 0) + 1));
  }

  /** Records a change that was committed with `revision`. */
  onCommitted(key: string, { value }: Change, revision: bigint): void {
    if (value === undefined) return;
    const size = sizeOfValue(value);
    if (value === null || key.length + size > ENTRY_BYTES_MAX) return void this.#entries.delete(key);
    if (this.#entries.size >= ENTRIES_MAX) this.#entries.clear();
    // A pooled buffer would retain the rest of its pool.
    this.#entries.set(key, { ...ABSENT, revision, value: new Uint8Array(bytesOfValue(value)), size });
  }
}

function nameOf({ script, command }: Call): string {
  return script?.sha ?? command.name;
}
