/**
 * Tracks the elections that a vine takes part in. Allows one vote per election (V23) and emits the outcomes as events.
 */
import { describeValue } from '../../base/option-table.ts';
import { usage } from '../../errors.ts';
import type { OpenElection, VineBackend } from './backend.ts';
import { electionRulesOf } from './call-options.ts';
import type { Listeners } from './listeners.ts';
import type { ElectionOptions } from './types.ts';
import { decodeValue, encodeValue, isSameValue } from './values.ts';

const VOTE_BYTES_MAX = 4096;
const PAST_TOPICS_MAX = 10_000;

export class Voter {
  readonly #backend: VineBackend;
  readonly #listeners: Listeners;
  readonly #open = new Map<string, { readonly election: OpenElection; vote: Uint8Array | null }>();
  /**
   * The topics of recently finished elections. A late vote on one of them is ignored, whereas a vote on an unknown
   * topic throws.
   */
  readonly #past = new Set<string>();

  constructor(backend: VineBackend, listeners: Listeners) {
    this.#backend = backend;
    this.#listeners = listeners;
  }

  call(options: ElectionOptions): void {
    const rules = electionRulesOf(options, this.#backend.unixMs());
    const { topic } = rules;
    if (this.#open.has(topic))
      throw usage(`the election ${describeValue(topic)} is still open; wait for it to end or use a different topic`);
    const listeners = this.#listeners;
    const election = this.#backend.elections.open(rules, {
      // Emit synchronously. If the vine ended before a deferred emit, the quorum would count as handled although no
      // listener had run.
      quorum: ({ value, voters, token }) => {
        this.#forget(topic);
        return listeners.emit('quorum', topic, decodeValue(value), { voters, token });
      },
      closed: () => void this.#close(topic),
      expired: () => void this.#close(topic, () => listeners.emit('expire', topic)),
      failed: (error) => void this.#close(topic, () => listeners.reportFailure(error)),
    });
    this.#open.set(topic, { election, vote: null });
  }

  vote(topic: string, value: unknown): void {
    const open = this.#open.get(topic);
    if (open === undefined && !this.#past.has(topic))
      throw usage(
        `this vine has no election ${describeValue(topic)}; each voter must call election({ topic, total }) before vote()`,
      );
    const vote = encodeValue(value, topic, VOTE_BYTES_MAX);
    if (open === undefined || isSameValue(open.vote, vote)) return;
    if (open.vote !== null)
      throw usage(
        `this vine has already voted for a different value in the election ${describeValue(topic)}, and a vote is final`,
      );
    open.vote = vote;
    open.election.vote(vote);
  }

  async #close(topic: string, notify?: () => unknown): Promise<void> {
    await Promise.resolve(); // Let the backend finish its current step before listeners run.
    this.#forget(topic);
    await notify?.();
  }

  #forget(topic: string): void {
    this.#open.delete(topic);
    this.#past.delete(topic);
    this.#past.add(topic);
    if (this.#past.size > PAST_TOPICS_MAX) this.#past.delete(this.#past.values().next().value as string);
  }
}
