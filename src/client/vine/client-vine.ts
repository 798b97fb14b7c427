/** Puts `kv.vine` together. */
import { SharedVine } from '../../gossip/vine/shared-vine.ts';
import type { Client } from '../client.ts';
import type { ClientSettings } from '../input/options.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { ClusterElections } from './cluster-elections.ts';
import { RemoteMap } from './remote-map.ts';

/** `openClient` gives another client with the same login, whose values are strings. */
export function clientVine<V>(
  dispatcher: Dispatcher,
  settings: ClientSettings<V>,
  openClient: () => Client,
): SharedVine<true> {
  const { clock, timers, random } = dispatcher.ports;
  // All clients of a process have the same default name, and each has a vote.
  const name = settings.isNamed ? settings.name : `${settings.name}#${random.u32().toString(16)}`;
  return new SharedVine<true>({
    map: new RemoteMap(dispatcher, settings.endpoints, settings.timeoutMs),
    elections: new ClusterElections({ name, clock, timers }, openClient),
    timers,
    unixMs: () => clock.unixMs(),
  });
}
