/** The members whose word counts for a key: rendezvous hashing over names, those of the dead included (V20). */
import { absorbText, finish } from '../../../base/mix.ts';
import { Rendezvous } from '../../../base/rendezvous.ts';
import { isLive, type Member } from './member.ts';
import type { MemberTable } from './member-table.ts';

export class Places {
  readonly #table: MemberTable;
  #holders: { readonly member: Member; readonly scores: Rendezvous }[] = [];
  /** The table's checksum when the holders were listed. */
  #sum = -1;

  constructor(table: MemberTable) {
    this.#table = table;
  }

  of(key: string, count: number): Member[] {
    if (this.#sum !== this.#table.sum) this.#list();
    const hash = finish(absorbText(0, key));
    const best: { member: Member; score: number }[] = [];
    for (const { member, scores } of this.#holders) {
      const score = scores.score(hash);
      if (score <= (best[count - 1]?.score ?? 0)) continue;
      best.splice(best.findLastIndex((one) => one.score > score) + 1, 0, { member, score });
      if (best.length > count) best.pop();
    }
    return best.map(({ member }) => member);
  }

  #list(): void {
    const byName = new Map<string, Member>();
    for (const member of this.#table.all()) {
      const rival = byName.get(member.name);
      if (rival === undefined || holdsNameBefore(member, rival)) byName.set(member.name, member);
    }
    this.#sum = this.#table.sum;
    this.#holders = [...byName.values()]
      .filter((member) => isLive(member) || member.state === 'dead')
      .map((member) => ({ member, scores: new Rendezvous(member.name, 1) }));
  }
}

/** The oldest that lives (V6); if none does, the last to go. */
function holdsNameBefore(member: Member, rival: Member): boolean {
  if (isLive(member) !== isLive(rival)) return isLive(member);
  return isLive(member) ? member.isOlderThan(rival) : member.sinceMs > rival.sinceMs;
}
