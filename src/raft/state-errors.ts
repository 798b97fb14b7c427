/**
 * Builds the errors that explain why a state directory is unusable and how to fix it. A node with a corrupt Raft log
 * may have lost a vote or an entry that it had acknowledged, so it must not vote or lead again under the same node ID.
 */

import { type Code, KeyvalError, usage } from '../errors.ts';

/** The error code for a corrupt state directory. Restarting does not help; an operator must intervene. */
const UNUSABLE: Code = 'KV_STATE';

/** The recovery advice added to each error. Rejoining is safe because the other nodes still have the lost data. */
const RECOVERY_ADVICE =
  'This node may have lost a Raft vote or an acknowledged log entry, so it must not vote or lead. Remove it from the cluster, ' +
  'move the directory away and rejoin as a new node, or restore the directory from a copy made while the node was stopped. ' +
  'If it is the only node, copy keys.db* and any rescued-* to a new directory, and start it there with --store-adopt.';

/** Returns the error for a corrupt file. `offset` is the byte position of the corruption. */
export function damaged(path: string, file: string, offset: number, reason: string): KeyvalError {
  return new KeyvalError(UNUSABLE, `${path}/${file} is damaged at offset ${offset}: ${reason}. ${RECOVERY_ADVICE}`);
}

export function missing(path: string, file: string, reason: string): KeyvalError {
  return new KeyvalError(UNUSABLE, `${path}/${file} is missing: ${reason}. ${RECOVERY_ADVICE}`);
}

export function newerFormat(path: string, file: string, format: number, known: number): KeyvalError {
  return new KeyvalError(
    'KV_VERSION',
    `${path}/${file} was written in format ${format}, but this version of keyval supports only format ${known}; run the newer version of keyval`,
  );
}

export function otherCluster(path: string, theirs: string, ours: string): KeyvalError {
  return new KeyvalError(
    'KV_WRONG_CLUSTER',
    `${path} belongs to cluster ${theirs}, but this node belongs to cluster ${ours}; check that --data is the correct directory`,
  );
}

export function foreignFiles(path: string, names: readonly string[]): KeyvalError {
  return usage(
    `--data: ${path} is not a keyval state directory, because it contains ${names.slice(0, 3).join(', ')}; specify an empty or new directory`,
  );
}
