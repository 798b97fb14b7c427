/** Sends one cluster administration request (CLUS) to one node and parses the JSON reply. */
import { KeyvalError } from '../../errors.ts';
import type { ClusterRequest } from '../../protocol/cluster-facts.ts';
import { CLUS } from '../../protocol/opcode.ts';
import type { NodeLink } from '../connection/node-link.ts';
import { type Bounds, NO_PARTITION, requestBody } from '../requests/body-request.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';

/** A node that has not replied within this time may be frozen, so a read-only request is also sent to the others. */
export const ASK_OTHERS_MS = 500;

const encoder = new TextEncoder();
const decoder = new TextDecoder();

export async function requestCluster<T>(
  dispatcher: Dispatcher,
  link: NodeLink,
  request: ClusterRequest,
  bounds: Bounds,
): Promise<T> {
  const reply = await requestBody(dispatcher, {
    opcode: CLUS,
    body: encoder.encode(JSON.stringify(request)),
    partition: NO_PARTITION,
    link,
    ...bounds,
    once: true,
    changes: changesCluster(request),
  });
  try {
    return JSON.parse(decoder.decode(reply)) as T;
  } catch (cause) {
    throw new KeyvalError('KV_BAD_FRAME', `the reply of ${link.endpoint} to CLUS is not valid JSON`, { cause });
  }
}

/** Returns true if the request may change the cluster, so that its outcome is unknown when the reply is lost. */
function changesCluster(request: ClusterRequest): boolean {
  if (request.command === 'reform') return !request.isTrial;
  return request.command !== 'status' && request.command !== 'members' && request.command !== 'partitions';
}
