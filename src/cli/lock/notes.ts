/**
 * Prints the notes of `keyval lock`. Its event loop renews the lease and ends the job, so it must not wait for a
 * stopped terminal, a full pipe or a slow file.
 */
import { printable } from '../../base/printable.ts';
import { writeInBackground } from '../../io/process/background-write.ts';

/** The maximum number of notes that wait for a blocked standard error. Further ones are dropped. */
const PENDING_MAX = 1000;

let written: Promise<void> = Promise.resolve();
let pending = 0;

/** Does the same as `note` without blocking. Notes appear in the order of the calls. */
export function noteInBackground(text: string): void {
  if (pending >= PENDING_MAX) return;
  pending += 1;
  written = written.then(async () => {
    await writeInBackground(process.stderr.fd, `keyval: ${printable(text)}\n`);
    pending -= 1;
  });
}

/** Resolves when all notes so far have been written. */
export function flushNotes(): Promise<void> {
  return written;
}
