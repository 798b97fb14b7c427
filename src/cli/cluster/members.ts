/** `keyval cluster members` lists the members of the cluster, oldest first. */
import type { MemberFacts } from '../../protocol/cluster-facts.ts';
import type { Action } from '../shared/action-command.ts';
import { printResults } from '../shared/output.ts';
import { fittedTable } from '../shared/table.ts';
import { orDash } from './text.ts';

export const membersAction: Action = {
  name: 'members',
  acceptsAnyCluster: true,
  synopsis: 'members',
  summary: 'list the members with their slot, zone, health and partition counts, oldest first',
  async run({ client, format }) {
    const { bookVersion, members } = await client.admin().members();
    await printResults(format, { document: { bookVersion, members }, lines: members, text: membersText(members) });
  },
};

const HEADINGS = [
  'SLOT',
  'ADDRESS',
  'ZONE',
  'ROLE',
  'HEALTH',
  'RAFT',
  'PRIMARIES',
  'IN SYNC',
  'LEARNING',
  'INCARNATION',
];
/** The columns to drop, in this order, if the terminal is too narrow. */
const OPTIONAL_COLUMNS = ['INCARNATION', 'LEARNING', 'RAFT', 'ZONE'];

export function membersText(members: readonly MemberFacts[]): string {
  return fittedTable([HEADINGS, ...members.map(rowOf)], OPTIONAL_COLUMNS);
}

function rowOf(member: MemberFacts): string[] {
  const { slot, address, zone, role, incarnation, isCommander, isVoter, primaries, replicas, learning } = member;
  const upText = member.leavesWith !== null ? 'removing' : member.asideFor ? 'set-aside' : 'up';
  const health = member.health === 'up' ? upText : member.health;
  const raft = isCommander ? 'commander' : isVoter ? 'voter' : 'learner';
  const counts = role === 'witness' ? ['-', '-', '-'] : [primaries, replicas, learning].map(String);
  return [`${slot}`, address, orDash(zone), role, health, raft, ...counts, incarnation];
}
