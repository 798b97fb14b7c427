/** Runs the chaos tool's TCP proxies on a worker thread, so that other work in the tool does not delay the traffic. */
import { workerData } from 'node:worker_threads';
import { serve } from '../thread.ts';
import { type RelayAddress, RelayNetwork } from './relay.ts';

const { addresses, tampers, roundTripMs } = workerData as {
  addresses: readonly RelayAddress[];
  tampers: boolean;
  roundTripMs?: number;
};
serve(await RelayNetwork.start(addresses, tampers, roundTripMs));
