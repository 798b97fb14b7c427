/**
 * Checks during login that two nodes are compatible. They may connect if they belong to the same cluster, if only one
 * of them belongs to a cluster, or if neither does and their bootstrap options match. Otherwise the login fails with an
 * error that describes the difference.
 */
import { isLoopback, parseAddress } from '../../base/address.ts';
import { KeyvalError } from '../../errors.ts';
import { haveSameOrigin } from '../../protocol/cluster-id.ts';
import type { PeerHello } from '../../protocol/hello-codec.ts';
import { checkPeerVersion } from '../../protocol/login.ts';

export interface PeerIdentity extends Omit<PeerHello, 'incarnation'> {
  /** The protocol version that every member of the cluster supports, or the oldest one if there is no cluster yet. */
  readonly clusterVersion: number;
}

/**
 * Checks that the node that sent `theirs` may connect to this node.
 * @throws KeyvalError KV_VERSION, KV_CONFIG_MISMATCH or KV_WRONG_CLUSTER, with a message that describes the difference.
 */
export function checkPeerHello(theirs: PeerHello, version: number, ours: PeerIdentity): void {
  if (theirs.address === ours.address) {
    throw new KeyvalError('KV_CONFIG_MISMATCH', `both nodes advertise the address ${ours.address}`);
  }
  checkClusters(theirs.address, theirs.clusterId, ours.clusterId);
  checkPeerVersion(theirs.address, version, ours.clusterVersion);
  if (theirs.clusterId !== '' || ours.clusterId !== '') return;
  // The options must match only if both nodes take part in bootstrapping the cluster.
  if (theirs.members.length === 0 || ours.members.length === 0) return;
  const differences = [
    ...memberDifferences(theirs, ours),
    ...difference('partitions', theirs, ours),
    ...difference('replicas', theirs, ours),
  ];
  if (differences.length === 0) return;
  throw new KeyvalError(
    'KV_CONFIG_MISMATCH',
    `${theirs.address} and ${ours.address} were started with different options: ${differences.join('; ')}`,
  );
}

/**
 * Checks that the address that a peer dialled is this node's own address.
 * @throws KeyvalError KV_CONFIG_MISMATCH if the login was meant for another node and was misrouted or forwarded.
 */
export function checkCalled(called: string, ours: string): void {
  if (called === ours) return;
  const isLocal = (address: string): boolean => isLoopback(parseAddress(address)?.host ?? '');
  const fix =
    isLocal(ours) && !isLocal(called)
      ? `other machines cannot reach that loopback address, so restart that node with --advertise ${called}`
      : 'check --peers on the calling node and --advertise on the called node';
  throw new KeyvalError(
    'KV_CONFIG_MISMATCH',
    `the caller dialled ${called}, but the node at that address advertises ${ours}; ${fix}`,
  );
}

/**
 * Checks that two nodes do not belong to different clusters, because clusters can never be merged.
 * @throws KeyvalError KV_WRONG_CLUSTER if both cluster IDs are set and differ.
 */
export function checkClusters(address: string, theirs: string, ours: string): void {
  if (theirs === '' || ours === '' || theirs === ours) return;
  if (haveSameOrigin(theirs, ours)) throw recovered(address, theirs, ours);
  throw new KeyvalError(
    'KV_WRONG_CLUSTER',
    `${address} belongs to the cluster ${theirs}, but this node belongs to ${ours}; clusters cannot be merged, so check --peers and --data on both nodes`,
  );
}

function recovered(address: string, theirs: string, ours: string): KeyvalError {
  return new KeyvalError(
    'KV_WRONG_CLUSTER',
    `the cluster was recovered by force (keyval cluster recover): ${address} belongs to ${theirs}, but this node belongs to ${ours}; ` +
      'the two histories cannot be merged (the ID with ~ is the recovered cluster); on the node whose history you want to ' +
      'discard, move the state directory (--data) away and restart the node with an empty one',
  );
}

function memberDifferences(theirs: PeerHello, ours: PeerIdentity): string[] {
  const onlyTheirs = theirs.members.filter((member) => !ours.members.includes(member));
  const onlyOurs = ours.members.filter((member) => !theirs.members.includes(member));
  const found: string[] = [];
  if (onlyTheirs.length > 0) found.push(`--peers of ${theirs.address} also lists ${onlyTheirs.join(', ')}`);
  if (onlyOurs.length > 0) found.push(`--peers of ${ours.address} also lists ${onlyOurs.join(', ')}`);
  if (found.length === 0 && !ours.members.includes(theirs.address)) {
    found.push(`${theirs.address} is not listed in --peers`);
  }
  return found;
}

function difference(option: 'partitions' | 'replicas', theirs: PeerHello, ours: PeerIdentity): string[] {
  if (theirs[option] === ours[option]) return [];
  return [`--${option} is ${theirs[option]} on ${theirs.address} and ${ours[option]} on ${ours.address}`];
}
