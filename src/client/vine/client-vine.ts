/** Creates `kv.vine`, a client's access to the cluster's gossiped map and elections. */
import { SharedVine } from '../../gossip/vine/shared-vine.ts';
import type { Client } from '../client.ts';
import type { ClientSettings } from '../input/options.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { ClusterElections } from './cluster-elections.ts';
import { RemoteMap } from './remote-map.ts';

/**
 * Creates the vine of a client.
 * @param openClient Opens a second client with the same credentials and string values, which is used for elections.
 */
export function clientVine<V>(
  dispatcher: Dispatcher,
  settings: ClientSettings<V>,
  openClient: () => Client,
): SharedVine<true> {
  const { clock, timers, random } = dispatcher.ports;
  // All clients in a process share the same default name. Add a random suffix so that each one gets its own vote.
  const name = settings.isNamed ? settings.name : `${settings.name}#${random.u32().toString(16)}`;
  return new SharedVine<true>({
    map: new RemoteMap(dispatcher, settings.endpoints, settings.timeoutMs),
    elections: new ClusterElections({ name, clock, timers }, openClient),
    timers,
    unixMs: () => clock.unixMs(),
  });
}
