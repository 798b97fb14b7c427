/** The members whose word counts for a key: rendezvous hashing over names, those of the dead included (V20). */
import { absorbText, finish } from '../../base/mix.ts';
import { Rendezvous } from '../../base/rendezvous.ts';
import { isLive, type Member } from './member.ts';

export function placesOf(members: readonly Member[], key: string, count: number): Member[] {
  const holders = new Map<string, Member>();
  for (const member of members) {
    const rival = holders.get(member.name);
    if (rival === undefined || holdsNameBefore(member, rival)) holders.set(member.name, member);
  }
  const hash = finish(absorbText(0, key));
  return [...holders.values()]
    .filter((member) => isLive(member) || member.state === 'dead')
    .map((member) => ({ member, score: new Rendezvous(member.name, 1).score(hash) }))
    .sort((a, b) => b.score - a.score)
    .slice(0, count)
    .map(({ member }) => member);
}

/** The oldest that lives (V6); if none does, the last to go. */
function holdsNameBefore(member: Member, rival: Member): boolean {
  if (isLive(member) !== isLive(rival)) return isLive(member);
  return isLive(member) ? member.isOlderThan(rival) : member.sinceMs > rival.sinceMs;
}
