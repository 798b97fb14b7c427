/**
 * FIFO queues by key, whose members can wait for several keys. A member joins all of its queues in one step, so all
 * queues agree on the order of their members, and waits cannot form a cycle.
 */

export interface QueueMember<K> {
  /** The member's distinct keys. They must not change while it is queued. */
  readonly keys: readonly K[];
}

interface Queue<T> {
  first: T;
  readonly others: Set<T>;
}

export class KeyQueues<K, T extends QueueMember<K>> {
  readonly #queues: Map<K, Queue<T>> = new Map();

  firstOf(key: K): T | undefined {
    return this.#queues.get(key)?.first;
  }

  /** Adds a member to the queues of its keys. Returns true if it is the first in all of them. */
  join(member: T): boolean {
    for (const key of member.keys) {
      const queue = this.#queues.get(key);
      if (queue === undefined) this.#queues.set(key, { first: member, others: new Set() });
      else queue.others.add(member);
    }
    return this.#isFirst(member);
  }

  /** Removes a member if it is queued. Returns the members that have thereby become the first in all their queues. */
  leave(member: T): T[] {
    const successors = new Set<T>();
    for (const key of member.keys) {
      const queue = this.#queues.get(key);
      if (queue === undefined || queue.others.delete(member) || queue.first !== member) continue;
      const [next] = queue.others;
      if (next === undefined) this.#queues.delete(key);
      else {
        queue.others.delete(next);
        queue.first = next;
        successors.add(next);
      }
    }
    return [...successors].filter((successor) => this.#isFirst(successor));
  }

  #isFirst(member: T): boolean {
    return member.keys.every((key) => this.firstOf(key) === member);
  }
}
