/**
 * Helpers for bootstrap sets. A bootstrap set is a proposal for a new cluster: its ID, settings and initial members. A
 * node promises at most one set at a time. The functions here build a set, compare it with the node's own options,
 * decide when a promise is no longer binding, and derive the cluster's first state from the agreed set.
 */
import { haveSameItems } from '../../base/arrays.ts';
import { hexOf } from '../../base/bytes.ts';
import type { Random } from '../../base/ports.ts';
import { holdOf } from '../../base/version-hold.ts';
import {
  type BootstrapSet,
  type BootstrapSettings,
  CLUSTER_ID_BYTES,
  type Founder,
} from '../../protocol/control-codec.ts';
import type { Configuration } from '../../raft/messages.ts';
import type { ControlIdentity } from './host.ts';
import type { LinkedPeer, LinkedPeers } from './linked-peers.ts';

/** The maximum number of Raft voters. More voters would slow down every commit for little gain in fault tolerance. */
const VOTERS_MAX = 7;

export interface Own {
  readonly identity: ControlIdentity;
  readonly nodeId: number;
  readonly isVolatile: boolean;
}

export function settingsOf(identity: ControlIdentity): BootstrapSettings {
  const { cluster, partitions, replicas, min, maxLeaseMs, onLoss, isNew, own } = identity;
  const isOnLossAsked = own.onLoss !== null;
  return { clusterName: cluster, partitions, replicas, min, maxLeaseMs, onLoss, isOnLossAsked, isNew };
}

/**
 * Returns the settings to propose for `founders`. A proposer without `--store-merge`, such as a witness, takes it from
 * the first founder that has announced one. `candidates` holds those announcements by address.
 */
export function proposedSettings(
  identity: ControlIdentity,
  founders: readonly Founder[],
  candidates: ReadonlyMap<string, Founder>,
): BootstrapSettings {
  const options = [identity.own, ...founders.map(({ address }) => candidates.get(address))];
  const storeMergeMs = options.find((one) => one?.storeMergeMs !== undefined)?.storeMergeMs;
  return { ...settingsOf(identity), ...(storeMergeMs !== undefined && { storeMergeMs }) };
}

/** Describes this node for a bootstrap. It reports its hold as its version, which limits the first cluster version. */
export function founderOf({ identity, nodeId, isVolatile }: Own): Founder {
  const { address, zone, role, isNew, own } = identity;
  const incarnation = hexOf(identity.incarnation);
  const asked = { isMinAsked: own.min !== null, protocolVersion: Math.min(own.protocolVersion, holdOf(incarnation)) };
  return { address, nodeId, incarnation, zone, role, isVolatile, mayVote: !isVolatile || isNew, ...asked };
}

export function randomClusterId(random: Random): string {
  const bytes = new Uint8Array(CLUSTER_ID_BYTES);
  random.fill(bytes);
  return hexOf(bytes);
}

function addressesOf({ founders }: BootstrapSet): string[] {
  return founders.map(({ address }) => address);
}

/**
 * Describes the settings of a bootstrap proposal that differ from this node's options. Returns '' if they all match.
 */
export function differingSettings({ settings }: Pick<BootstrapSet, 'settings'>, identity: ControlIdentity): string {
  const own = settingsOf(identity);
  const options = [
    ['--cluster', settings.clusterName, own.clusterName],
    ['--partitions', settings.partitions, own.partitions],
    ['--replicas', settings.replicas, own.replicas],
    ['--min', settings.min, own.min],
    ['--max-lease (ms)', settings.maxLeaseMs, own.maxLeaseMs],
    ['--on-loss', settings.onLoss, own.onLoss],
  ] as const;
  const differing = options.filter(([, theirs, ours]) => theirs !== ours);
  return differing
    .map(([option, theirs, ours]) => `${option} is ${theirs} on the other node but ${ours} on this node`)
    .join('; ');
}

/**
 * Returns true if this node's earlier bootstrap proposal still matches its current options and peers, so that it does
 * not need to propose again.
 */
export function isCurrent(set: BootstrapSet, own: Own, peers: LinkedPeers): boolean {
  const { identity } = own;
  if (!haveSameItems(addressesOf(set), identity.founders)) return false;
  if (differingSettings(set, identity) !== '' || set.settings.isNew !== identity.isNew) return false;
  return set.founders.every(
    ({ address, nodeId, protocolVersion }) =>
      nodeId === (nodeAt(address, own, peers) ?? nodeId) && protocolVersion <= versionAt(address, own, peers),
  );
}

/** Returns the highest version with which the node at `address` may bootstrap, as far as this node knows. */
function versionAt(address: string, own: Own, peers: LinkedPeers): number {
  if (address === own.identity.address) return founderOf(own).protocolVersion;
  const peer = peers.at(address);
  return peer === null ? own.identity.own.protocolVersion : Math.min(peer.protocolVersion, holdOf(peer.incarnation));
}

function nodeAt(address: string, { identity, nodeId }: Own, peers: LinkedPeers): number | null {
  return address === identity.address ? nodeId : (peers.at(address)?.nodeId ?? null);
}

/** Returns why this node rejects the bootstrap proposal `set` from `proposer`, or '' if it can accept it. */
export function rejectionReason(set: BootstrapSet, proposer: LinkedPeer, own: Own): string {
  const { identity, nodeId } = own;
  if (!founderOf(own).mayVote) return 'it has no state directory and was not started with --new';
  const list = addressesOf(set);
  if (!haveSameItems(list, identity.founders)) {
    return `its --peers list is ${identity.founders.join(',')}, but the list of ${proposer.address} is ${list.join(',')}`;
  }
  const [first] = set.founders;
  if (first?.address !== proposer.address || first.nodeId !== proposer.nodeId) {
    return `the bootstrap must be proposed by ${first?.address}, not by ${proposer.address}`;
  }
  const self = set.founders.find(({ address }) => address === identity.address);
  if (self?.nodeId !== nodeId) return 'its node ID has changed since the proposal was made';
  const differing = differingSettings(set, identity);
  if (differing !== '') return `it was started with different options: ${differing}`;
  if (set.settings.isNew && !identity.isNew) return 'it was started without --new';
  return '';
}

/**
 * Returns true if the bootstrap proposal `set` may replace the earlier `promise`, because the promised cluster was
 * never created and never will be. The proposer is always the first to create the cluster, so until it does, it can
 * withdraw its proposal by making a new one. A proposer without a state directory also forgets its proposal when it
 * restarts.
 */
export function canSupersede(promise: BootstrapSet, set: BootstrapSet, own: Own): boolean {
  const proposer = promise.founders[0];
  const newProposer = set.founders[0];
  if (proposer === undefined || newProposer === undefined) return false;
  if (proposer.nodeId === own.nodeId) return true;
  if (proposer.nodeId === newProposer.nodeId) return set.attempt > promise.attempt;
  return proposer.isVolatile && proposer.address === newProposer.address;
}

/**
 * Returns true if this node may ignore its bootstrap promise and join an existing cluster. That is safe if the node
 * made the proposal itself, or if one of the proposed members belongs to a different cluster. In both cases the
 * promised cluster cannot have been created.
 */
export function isVoid(promise: BootstrapSet, own: Own, peers: LinkedPeers): boolean {
  if (promise.founders[0]?.nodeId === own.nodeId) return true;
  return promise.founders.some(({ nodeId }) => {
    const clusterId = peers.withNode(nodeId)?.clusterId ?? '';
    return clusterId !== '' && clusterId !== promise.clusterId;
  });
}

/**
 * Returns the first Raft configuration. Up to seven initial members vote, witnesses first and then the others in
 * address order. The rest are learners.
 */
export function firstConfiguration({ founders }: BootstrapSet): Configuration {
  const witnesses = founders.filter(({ role }) => role === 'witness');
  const others = founders.filter(({ role }) => role !== 'witness');
  const chosen = new Set([...witnesses, ...others].slice(0, VOTERS_MAX));
  const idsOf = (isVoter: boolean): number[] =>
    founders.filter((founder) => chosen.has(founder) === isVoter).map(({ nodeId }) => nodeId);
  return { voters: idsOf(true), learners: idsOf(false) };
}
