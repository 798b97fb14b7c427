/**
 * Chooses a key's replicas for quorum calls by rendezvous hashing over member names. Dead members are included until
 * they are retired, so that both sides of a network partition choose the same replicas (V20).
 */
import { absorbText, finish } from '../../../base/mix.ts';
import { Rendezvous } from '../../../base/rendezvous.ts';
import { isLive, type Member } from './member.ts';
import type { MemberTable } from './member-table.ts';

export class ReplicaPlacement {
  readonly #table: MemberTable;
  #candidates: { readonly member: Member; readonly scores: Rendezvous }[] = [];
  /**
   * The member table's checksum when the candidate list was built. A different checksum means that the list is stale.
   */
  #sum = -1;

  constructor(table: MemberTable) {
    this.#table = table;
  }

  of(key: string, count: number): Member[] {
    if (this.#sum !== this.#table.sum) this.#rebuild();
    const hash = finish(absorbText(0, key));
    const best: { member: Member; score: number }[] = [];
    for (const { member, scores } of this.#candidates) {
      const score = scores.score(hash);
      if (score <= (best[count - 1]?.score ?? 0)) continue;
      best.splice(best.findLastIndex((one) => one.score > score) + 1, 0, { member, score });
      if (best.length > count) best.pop();
    }
    return best.map(({ member }) => member);
  }

  #rebuild(): void {
    const byName = new Map<string, Member>();
    for (const member of this.#table.all()) {
      const rival = byName.get(member.name);
      if (rival === undefined || takesPrecedence(member, rival)) byName.set(member.name, member);
    }
    this.#sum = this.#table.sum;
    this.#candidates = [...byName.values()]
      .filter((member) => isLive(member) || member.state === 'dead')
      .map((member) => ({ member, scores: new Rendezvous(member.name) }));
  }
}

/**
 * Returns true if `member` takes precedence over `rival`, which has the same name. The oldest live member wins (V6). If
 * neither is live, the one that died or left last wins.
 */
function takesPrecedence(member: Member, rival: Member): boolean {
  if (isLive(member) !== isLive(rival)) return isLive(member);
  return isLive(member) ? member.isOlderThan(rival) : member.sinceMs > rival.sinceMs;
}
