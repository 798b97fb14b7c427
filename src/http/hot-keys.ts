/** Serves `GET /hot-keys`, the most frequently read keys of the cluster among those that the caller may read. */

import { exactKeyOf, type HotRow, hotGroups, totalReads } from '../client/admin/hot-keys.ts';
import { bytesField, type HotKey, type HotKeysDocument } from '../documents/key-json.ts';
import type { User } from '../node/access/user.ts';
import type { Call } from './call.ts';
import { answerJson } from './responses.ts';
import { recentSurvey, type SurveyedMember } from './status/survey.ts';

const KEYS_MAX = 100;

export async function getHotKeys({ exchange, caller, node, clients }: Call): Promise<void> {
  const { members } = await recentSurvey(node, clients);
  answerJson(exchange, 200, hotKeysDocument(members, caller));
}

/** Omits a key whose exact bytes are unknown, because the caller's permission for it cannot be checked. */
export function hotKeysDocument(members: readonly SurveyedMember[], caller: User): HotKeysDocument {
  const nodes = members.flatMap(({ facts }) => facts ?? []);
  const keys = hotGroups({ nodes }).flatMap((group): HotKey[] => {
    const first = group[0] as HotRow;
    const key = exactKeyOf(first);
    if (key === null || !caller.may('read', key)) return [];
    const hot = {
      ...bytesField('key', key),
      readsPerSecond: Math.round(totalReads(group)),
      primary: first.role === 'primary' ? first.node : null,
      nodeCopies: Math.max(first.nodes, group.filter(({ role }) => role === 'copy').length),
      nearCaches: first.clients,
    };
    return [hot];
  });
  const unreachable = members.filter(({ facts }) => facts === null).map(({ address }) => address);
  return { keys: keys.slice(0, KEYS_MAX), unreachable };
}
