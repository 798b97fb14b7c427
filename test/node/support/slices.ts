import type { Node } from '../../../src/node/node.ts';
import { SNAP_SLICE } from '../../../src/protocol/peer-codec.ts';

/** Returns a list to which the time of each snapshot slice is added that the node receives from now on. */
export function recordSliceTimes({ context, dataPlane }: Pick<Node, 'context' | 'dataPlane'>): number[] {
  const { receiver } = dataPlane.catchUp;
  const slice = receiver.slice.bind(receiver);
  const times: number[] = [];
  receiver.slice = (peer, bytes, start, end, messageId): boolean => {
    // A shorter frame only asks for a base copy.
    if (end - start > SNAP_SLICE) times.push(context.nowMs);
    return slice(peer, bytes, start, end, messageId);
  };
  return times;
}
