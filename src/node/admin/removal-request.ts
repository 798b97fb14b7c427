/** Converts an operator's request to remove a member, or to cancel a removal, into a cluster map command. */
import { type ClusterMap, NO_MEMBER } from '../../cluster/cluster-map.ts';
import type { DrainCommand, DropCommand } from '../../cluster/commands.ts';
import { memberAt } from '../../cluster/electorate.ts';
import { KeyvalError } from '../../errors.ts';
import type { RemovalChange } from '../../protocol/cluster-facts.ts';
import { slotAt } from './cluster-facts.ts';

/**
 * Returns the command for a removal request, or null if the member has already been removed.
 * @throws KeyvalError KV_USAGE if the address is not a member, or if a member that is declared lost has restarted.
 */
export function removalCommand(
  clusterMap: ClusterMap,
  { address, incarnation, to, isLost = false, mayLose = false, stays = false }: RemovalChange,
  nowMs: number,
): DrainCommand | DropCommand | null {
  const member = memberAt(clusterMap, address);
  if (member === null && incarnation !== undefined) return null;
  const slot = slotAt(clusterMap, address);
  const named = { slot, incarnation: member?.incarnation ?? '' };
  if (!isLost) {
    const successor = to === undefined ? NO_MEMBER : slotAt(clusterMap, to);
    return { kind: 'drain', ...named, to: stays ? null : successor };
  }
  if (incarnation !== undefined && incarnation !== named.incarnation) {
    throw new KeyvalError('KV_USAGE', `${address} has restarted; to remove it, omit --lost`);
  }
  return { kind: 'drop', ...named, nowMs, mayLose };
}

/** Validates the fields of a removal request. Returns null if they are malformed. */
export function parseRemovalRequest(request: Readonly<Record<string, unknown>>): RemovalChange | null {
  const { address, incarnation, to, isLost, mayLose, stays } = request;
  const isText = (value: unknown): value is string | undefined => value === undefined || typeof value === 'string';
  const isFlag = (value: unknown): value is boolean | undefined => value === undefined || typeof value === 'boolean';
  if (typeof address !== 'string' || !isText(incarnation) || !isText(to)) return null;
  if (!isFlag(isLost) || !isFlag(mayLose) || !isFlag(stays)) return null;
  return {
    address,
    ...(incarnation === undefined ? {} : { incarnation }),
    ...(to === undefined ? {} : { to }),
    ...(isLost === undefined ? {} : { isLost }),
    ...(mayLose === undefined ? {} : { mayLose }),
    ...(stays === undefined ? {} : { stays }),
  };
}
