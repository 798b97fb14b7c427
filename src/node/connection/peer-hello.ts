/**
 * Two nodes join when they belong to one cluster; or when one of them does, and the other wants to join it; or when
 * neither does, and both were started with the same cluster in mind. Otherwise both print the difference.
 */
import { isLoopback, parseAddress } from '../../base/address.ts';
import { KeyvalError } from '../../errors.ts';
import { areOfOneCluster } from '../../protocol/cluster-id.ts';
import type { PeerHello } from '../../protocol/hello-codec.ts';
import { checkPeerVersion } from '../../protocol/login.ts';

export interface PeerIdentity {
  readonly address: string;
  /** 48 bits; see raft/identity.ts. */
  readonly nodeId: number;
  /** Of the cluster that it belongs to; '': none yet. */
  readonly clusterId: string;
  /** Every member speaks it; 1 where there is no cluster yet. */
  readonly clusterVersion: number;
  readonly partitions: number;
  readonly replicas: number;
  readonly members: readonly string[];
}

/** @throws KeyvalError KV_VERSION, KV_CONFIG_MISMATCH, KV_WRONG_CLUSTER saying what differs */
export function checkPeerHello(theirs: PeerHello, version: number, ours: PeerIdentity): void {
  if (theirs.address === ours.address) {
    throw new KeyvalError('KV_CONFIG_MISMATCH', `both say that they are ${ours.address}`);
  }
  checkClusters(theirs.address, theirs.clusterId, ours.clusterId);
  checkPeerVersion(theirs.address, version, ours.clusterVersion);
  if (theirs.clusterId !== '' || ours.clusterId !== '') return;
  // Who founds nothing together need not agree on what.
  if (theirs.members.length === 0 || ours.members.length === 0) return;
  const differences = [
    ...memberDifferences(theirs, ours),
    ...difference('--partitions', theirs.partitions, ours.partitions),
    ...difference('--replicas', theirs.replicas, ours.replicas),
  ];
  if (differences.length === 0) return;
  throw new KeyvalError(
    'KV_CONFIG_MISMATCH',
    `${theirs.address} and ${ours.address} were started differently: ${differences.join('; ')}`,
  );
}

/** @throws KeyvalError KV_CONFIG_MISMATCH: a login for another node, that came astray or was handed on */
export function checkCalled(called: string, ours: string): void {
  if (called === ours) return;
  const isLocal = (address: string): boolean => isLoopback(parseAddress(address)?.host ?? '');
  const fix =
    isLocal(ours) && !isLocal(called)
      ? `other machines cannot reach that loopback address, so restart that node with --advertise ${called}`
      : 'check --peers there and --advertise here';
  throw new KeyvalError(
    'KV_CONFIG_MISMATCH',
    `the caller wants ${called}, and at that address answers ${ours}; ${fix}`,
  );
}

/** @throws KeyvalError KV_WRONG_CLUSTER: two clusters never become one */
export function checkClusters(address: string, theirs: string, ours: string): void {
  if (theirs === '' || ours === '' || theirs === ours) return;
  if (areOfOneCluster(theirs, ours)) throw recovered(address, theirs, ours);
  throw new KeyvalError(
    'KV_WRONG_CLUSTER',
    `${address} belongs to the cluster ${theirs}, this node to ${ours}; check --peers and --data of both: two clusters never become one`,
  );
}

function recovered(address: string, theirs: string, ours: string): KeyvalError {
  return new KeyvalError(
    'KV_WRONG_CLUSTER',
    `the cluster was recovered by force (keyval cluster recover): ${address} belongs to ${theirs}, this node to ${ours}, and these ` +
      'are two histories that never become one; of the node that is not to go on with its own (the id with ~ is the ' +
      'recovered one) move the state directory away (--data), then start it again with an empty one',
  );
}

function memberDifferences(theirs: PeerHello, ours: PeerIdentity): string[] {
  const onlyTheirs = theirs.members.filter((member) => !ours.members.includes(member));
  const onlyOurs = ours.members.filter((member) => !theirs.members.includes(member));
  const found: string[] = [];
  if (onlyTheirs.length > 0) found.push(`--peers of ${theirs.address} has ${onlyTheirs.join(', ')} besides`);
  if (onlyOurs.length > 0) found.push(`--peers of ${ours.address} has ${onlyOurs.join(', ')} besides`);
  if (found.length === 0 && !ours.members.includes(theirs.address)) {
    found.push(`${theirs.address} is not among the --peers`);
  }
  return found;
}

function difference(option: string, theirs: number, ours: number): string[] {
  return theirs === ours ? [] : [`${option} is ${theirs} there and ${ours} here`];
}
