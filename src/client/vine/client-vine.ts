/** Creates `kv.vine`, a client's access to the cluster's gossiped map and elections. */
import { KeyvalError } from '../../errors.ts';
import { SharedVine } from '../../gossip/vine/shared-vine.ts';
import type { Client } from '../client.ts';
import type { ClientCore } from '../client-core.ts';
import { ClusterElections } from './cluster-elections.ts';
import { RemoteMap } from './remote-map.ts';

/** During an outage, every write fails. The vine reports at most one failure in this time as a warning. */
const WARNING_INTERVAL_MS = 60_000;

/**
 * Creates the vine of a client.
 * @param openClient Opens a second client with the same credentials and string values, which is used for elections.
 */
export function clientVine<V>(
  { dispatcher, settings, warn }: ClientCore<V>,
  openClient: () => Client,
): SharedVine<true> {
  const { clock, timers, random } = dispatcher.ports;
  // All clients in a process share the same default name. Add a random suffix so that each one gets its own vote.
  const name = settings.isNamed ? settings.name : `${settings.name}#${random.u32().toString(16)}`;
  let quietUntilMs = Number.NEGATIVE_INFINITY;
  return new SharedVine<true>({
    map: new RemoteMap(dispatcher, settings.endpoints, settings.timeoutMs),
    elections: new ClusterElections({ name, clock, timers }, openClient),
    timers,
    unixMs: () => clock.unixMs(),
    warn: (cause) => {
      if (clock.monotonicMs() < quietUntilMs) return;
      quietUntilMs = clock.monotonicMs() + WARNING_INTERVAL_MS;
      const text = `a write or an election of kv.vine has failed: ${cause.message}; add an 'error' listener to kv.vine to receive every such failure`;
      warn(new KeyvalError(cause.code, text, { cause }));
    },
  });
}
