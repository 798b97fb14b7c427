/** Waits for the first connection of a new client. */
import { KeyvalError } from '../errors.ts';
import type { Client } from './client.ts';
import type { StatusEvent } from './events.ts';

/**
 * Resolves when any node has accepted the client's handshake. On failure, it closes the client before it throws.
 * @param isOptional If true, the call also resolves after `timeoutMs`, and the client continues to connect.
 * @throws KeyvalError the handshake error if all nodes reject the client; KV_UNREACHABLE after `timeoutMs`; KV_ABORTED
 *   if the signal aborts.
 */
export async function waitForFirstConnection<V>(
  client: Client<V>,
  timeoutMs: number,
  signal: AbortSignal | undefined,
  isOptional = false,
): Promise<void> {
  const { dispatcher } = client;
  if (dispatcher.router.known) return;
  const error = await new Promise<KeyvalError | null>((resolve) => {
    const refused = new Set<string>();
    const settle = (outcome: KeyvalError | null): void => {
      timer.cancel();
      client.off('status', onStatus);
      signal?.removeEventListener('abort', onAbort);
      resolve(outcome);
    };
    const onStatus = (event: StatusEvent): void => {
      if (event.state === 'connected') return settle(null);
      if (event.state !== 'refused') return;
      refused.add(event.endpoint);
      if (dispatcher.links.every((link) => refused.has(link.endpoint))) settle(event.error ?? null);
    };
    const onAbort = (): void =>
      settle(new KeyvalError('KV_ABORTED', 'connecting was aborted', { cause: signal?.reason }));
    const timer = dispatcher.ports.timers.after(timeoutMs, () =>
      settle(isOptional ? null : dispatcher.unreachableError(adviceFor)),
    );
    client.on('status', onStatus);
    signal?.addEventListener('abort', onAbort);
    if (signal?.aborted) onAbort();
  });
  if (error === null) return;
  await client.close();
  throw error;
}

/** If an HTTP server has replied, its error message already contains the appropriate advice. */
function adviceFor(reasons: string): string {
  return /HTTP server|WebSocket/.test(reasons) ? '' : '. Start one with: keyval-node';
}
