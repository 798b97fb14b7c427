/** Creates `kv.vine`, a client's access to the cluster's gossiped map and elections. */
import { SharedVine } from '../../gossip/vine/shared-vine.ts';
import type { ClientCore } from '../client-core.ts';
import { limitWarnings } from '../requests/error-classification.ts';
import { ClusterElections, type ElectionClient } from './cluster-election.ts';
import { RemoteMap } from './remote-map.ts';

/**
 * Creates the vine of a client.
 * @param openClient Opens a second client with the same credentials and string values, which is used for elections.
 */
export function clientVine<V>(core: ClientCore<V>, openClient: () => ElectionClient): SharedVine<true> {
  const { dispatcher, settings, warn } = core;
  const { clock, timers, random } = dispatcher.ports;
  // All clients in a process share the same default name. Add a random suffix so that each one gets its own vote.
  const name = settings.isNamed ? settings.name : `${settings.name}#${random.u32().toString(16)}`;
  return new SharedVine<true>({
    map: new RemoteMap(dispatcher, settings.endpoints, () => core.settings.timeoutMs),
    elections: new ClusterElections({ name, clock, timers }, openClient),
    timers,
    unixMs: () => clock.unixMs(),
    warn: limitWarnings(
      clock,
      warn,
      ({ message }) =>
        `a write or an election of kv.vine has failed: ${message}; add an 'error' listener to kv.vine to receive every such failure`,
    ),
  });
}

/** Waits for the vine's pending writes. That can take long on a healthy cluster, so only an outage cuts it short. */
export async function endClientVine<V>(
  vine: SharedVine<true>,
  { dispatcher, closingTime }: ClientCore<V>,
): Promise<void> {
  const isAnyResponsive = (): boolean => dispatcher.links.some((link) => link.up && !link.isSilent);
  dispatcher.availability.monitor();
  const ended = vine.end().then(isAnyResponsive);
  await closingTime.waitFor(ended);
  if (isAnyResponsive()) await ended;
}
