/** The layouts of machines that the manual describes, and the failures that each of them claims to survive. */
import type { ClusterMap, MapMember } from '../../../src/cluster/cluster-map.ts';
import { allMembers, dataMembers, wantedMin } from '../../../src/cluster/electorate.ts';
import type { ClusterSettings } from '../../../src/testing/cluster/swarm.ts';
import { type Draws, times } from './draws.ts';

interface Layout {
  /** One character for each data node: its zone, or `-` if it has none. */
  readonly data: string;
  /** The zone of the witness, in the same notation. */
  readonly witness?: string;
  /** The relative frequency. Large clusters are rare, because they take longer to simulate. */
  readonly weight: number;
}

const LAYOUTS: Readonly<Record<string, Layout>> = {
  one: { data: '-', weight: 3 },
  two: { data: '--', weight: 3 },
  three: { data: '---', weight: 8 },
  four: { data: '----', weight: 2 },
  five: { data: '-----', weight: 2 },
  six: { data: '------', weight: 1 },
  ten: { data: '----------', weight: 1 },
  'two+witness': { data: '--', witness: '-', weight: 6 },
  'four+witness': { data: '----', witness: '-', weight: 1 },
  'zones-2-1': { data: 'aab', weight: 3 },
  'zones-1-1+witness': { data: 'ab', witness: 'c', weight: 2 },
  'zones-2-2+witness': { data: 'aabb', witness: 'c', weight: 6 },
  'zones-1-1-1': { data: 'abc', weight: 2 },
  'zones-3-1-1': { data: 'aaabc', weight: 1 },
  'zones-2-2-2': { data: 'abcabc', weight: 1 },
};
/** Raft survives the loss of one of this many nodes or zones. */
const DOMAINS_FOR_FAILOVER = 3;

export function drawLayout(draws: Draws): Pick<ClusterSettings, 'nodes' | 'zones' | 'witness'> {
  const names = Object.entries(LAYOUTS).flatMap(([name, { weight }]) => times(weight, [name]));
  const { data, witness = '' } = LAYOUTS[draws.pick('layout', names)] as Layout;
  // The node with the first address usually becomes the first commander.
  const isFirst = witness !== '' && draws.pick('witness', ['first', 'last']) === 'first';
  const zones = [...(isFirst ? witness + data : data + witness)].map((zone) => zone.replace('-', ''));
  return { nodes: zones.length, zones, ...(witness !== '' && { witness: isFirst ? 0 : data.length }) };
}

/** The failure of a node or a zone, which must lose no acknowledged write. */
export interface Loss {
  readonly name: string;
  readonly members: readonly MapMember[];
  /** True if the remaining members must also resume serving by themselves. */
  readonly staysAvailable: boolean;
}

/**
 * Returns the failures that the cluster must survive. They follow only from its members and settings, and not from
 * where it has placed its replicas and votes.
 */
export function survivableLosses(clusterMap: ClusterMap): Loss[] {
  const { replicas } = clusterMap.settings;
  if (replicas < 2) return [];
  const lossesBy = (nameOf: (member: MapMember) => string): Loss[] => {
    const domains = [...Map.groupBy(allMembers(clusterMap), nameOf)];
    return domains.flatMap(([name, members]) => {
      const left = dataMembers(clusterMap).filter((member) => !members.includes(member)).length;
      const hasMin = Math.min(left, replicas) >= wantedMin(clusterMap);
      return left === 0 ? [] : [{ name, members, staysAvailable: hasMin && domains.length >= DOMAINS_FOR_FAILOVER }];
    });
  };
  const hasZones = allMembers(clusterMap).every(({ zone }) => zone !== '');
  return [...(hasZones ? lossesBy(({ zone }) => `zone ${zone}`) : []), ...lossesBy(({ address }) => address)];
}
