/**
 * Runs the commands that print a stream of updates until they are interrupted.
 *
 * If the pipe is closed, the command exits with 0 at its next write. After signal n, it exits with 128 + n.
 */
import { ExitCode } from '../../errors.ts';
import { Interruption } from '../bulk/interruption.ts';
import { type BytesClient, openClient } from './connection.ts';
import type { Values } from './values.ts';

/**
 * Runs `follow` with a connected client until it returns or the process receives a signal. Returns the exit code, which
 * is 128 + n after signal n.
 */
export async function followUntilSignal(
  values: Values,
  follow: (client: BytesClient, signal: AbortSignal) => Promise<void>,
): Promise<number> {
  const interruption = new Interruption();
  const { signal } = interruption;
  const interrupted = new Promise((resolve) => signal.addEventListener('abort', resolve, { once: true }));
  try {
    await using client = await openClient(values, { signal });
    // The race lets a signal end the command while it waits for a reader that has stopped reading.
    await Promise.race([follow(client, signal), interrupted]);
  } catch (error) {
    if (interruption.exitCode === null) throw error;
  }
  return interruption.exitCode ?? ExitCode.ok;
}
