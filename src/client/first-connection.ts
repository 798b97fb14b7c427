/** Waits for the first connection of a new client. */
import { KeyvalError, withCaller } from '../errors.ts';
import type { Client } from './client.ts';
import type { StatusEvent } from './events.ts';
import { CONNECT_TIMEOUT_MS, type ConnectOptions } from './input/options.ts';
import { OUTAGE_MS } from './requests/availability.ts';
import { toPublicError } from './requests/error-classification.ts';

const CHECK_MS = 10;

/**
 * Resolves when a node of the chosen cluster has accepted the client's handshake. On failure, it closes the client before
 * it throws.
 *
 * With `startOffline`, it also resolves when all endpoints have failed, or have not replied for as long as a failover
 * takes. The client then knows that the cluster is down, so its first calls can already fail fast.
 * @param isOptional If true, the call resolves instead of throwing if the cluster is down, and the client continues to
 *   connect.
 * @throws KeyvalError the handshake error if all nodes reject the client; KV_WRONG_CLUSTER if the endpoints lead to
 *   separate clusters without a majority; KV_UNREACHABLE after `connectTimeoutMs`; KV_ABORTED if the signal aborts.
 */
export async function waitForFirstConnection<V>(
  client: Client<V>,
  {
    connectTimeoutMs = CONNECT_TIMEOUT_MS,
    startOffline = false,
  }: Pick<ConnectOptions, 'connectTimeoutMs' | 'startOffline'>,
  signal: AbortSignal | undefined,
  isOptional: boolean = startOffline,
): Promise<void> {
  const { dispatcher } = client;
  const { timers } = dispatcher.ports;
  if (dispatcher.router.known) return;
  const error = await new Promise<KeyvalError | null>((resolve) => {
    const refused = new Set<string>();
    const settle = (outcome: KeyvalError | null): void => {
      timer.cancel();
      check?.cancel();
      client.off('status', onStatus);
      signal?.removeEventListener('abort', onAbort);
      resolve(outcome);
    };
    const onStatus = (event: StatusEvent): void => {
      if (event.state === 'connected') return settle(null);
      if (dispatcher.survey.conflict !== null) return settle(dispatcher.survey.conflict);
      // A stopping node also refuses the handshake.
      if (event.state !== 'refused' || (isOptional && event.error?.retryable)) return;
      refused.add(event.endpoint);
      if (dispatcher.links.every((link) => refused.has(link.endpoint))) settle(event.error ?? null);
    };
    const onAbort = (): void =>
      settle(new KeyvalError('KV_ABORTED', 'connecting was aborted', { cause: signal?.reason }));
    const onCheck = (): void => {
      if (dispatcher.availability.isUnreachable()) settle(null);
      else check = timers.after(CHECK_MS, onCheck);
    };
    let check = startOffline ? timers.after(CHECK_MS, onCheck) : null;
    const timer = timers.after(isOptional ? Math.min(connectTimeoutMs, OUTAGE_MS) : connectTimeoutMs, () => {
      // If a login is waiting only for silent endpoints, this settles the promise first.
      dispatcher.survey.stopWaiting();
      settle(isOptional ? null : dispatcher.unreachableError('. Start one with: keyval-node'));
    });
    client.on('status', onStatus);
    signal?.addEventListener('abort', onAbort);
    if (signal?.aborted) onAbort();
  });
  if (error === null) return;
  await client.destroy();
  throw withCaller(toPublicError(error));
}
