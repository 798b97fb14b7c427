/**
 * Tests distributed barriers (C25). Each barrier for n parties is used by a fixed team of exactly n clients, for two
 * rounds. The check therefore knows when the barrier may open, and no extra client can hide a bug by releasing a stuck
 * waiter.
 */
import { KeyvalError } from '../../../src/errors.ts';
import { chance, pick, spread } from '../../../src/testing/cluster/swarm.ts';
import type { SideClient } from '../combined/side-client.ts';
import { PREFIX, Recipe } from './recipe.ts';

const NAME = `${PREFIX}{barrier}`;
const ROUNDS = 2;
/** The interval at which a client that waits at a barrier checks whether it can still open, and gives up if not. */
const PATIENCE_MS = 3000;

interface Round {
  /** The clients that have called `wait` for this use of the reusable barrier, except those whose call failed. */
  readonly waiting: SideClient[];
  /** True once all parties have been waiting at the barrier at the same time. The barrier must not open before that. */
  mayOpen: boolean;
  hasOpened: boolean;
}

interface Team {
  readonly name: string;
  readonly size: number;
  readonly restarts: number;
  readonly members: SideClient[];
  readonly rounds: readonly Round[];
  /** True if the `wait` call of one of the barrier's parties has failed, timed out or been aborted. */
  isBroken: boolean;
}

export class Barriers extends Recipe {
  readonly name = 'barrier';
  readonly key: string = NAME;
  override readonly loops = 2;
  #team: Team | null = null;
  #teams = 0;

  async step(side: SideClient): Promise<void> {
    if (this.#team === null || this.#team.members.length === this.#team.size)
      this.#team = this.#newTeam(pick(side.random, [2, 3]));
    await this.#join(side, this.#team, chance(side.random, 0.15) ? Math.round(spread(side.random, 1, 2000)) : null);
    await side.sleep(spread(side.random, 1000, 6000));
  }

  async probe(_: SideClient, sides: readonly SideClient[]): Promise<unknown> {
    const team = this.#newTeam(sides.length);
    return (await Promise.all(sides.map((side) => this.#join(side, team, null)))).find((error) => error !== null);
  }

  #newTeam(size: number): Team {
    this.#teams += 1;
    const rounds = Array.from({ length: ROUNDS }, () => ({ waiting: [], mayOpen: false, hasOpened: false }));
    return {
      name: `${NAME}/${this.#teams}`,
      size,
      restarts: this.restarts,
      members: [],
      rounds,
      isBroken: false,
    };
  }

  /**
   * Adds the client `side` to `team`, the fixed group of clients that share one barrier. The client then waits at that
   * barrier several times in a row, once for each of `team.rounds`. Returns the error if a wait fails.
   */
  async #join(side: SideClient, team: Team, waitMs: number | null): Promise<KeyvalError | null> {
    team.members.push(side);
    for (const round of team.rounds) {
      const error = await this.#wait(side, team, round, waitMs);
      if (error !== null) return error;
      if (chance(side.random, 0.5)) await side.sleep(spread(side.random, 1, 1000));
    }
    return null;
  }

  async #wait(side: SideClient, team: Team, round: Round, waitMs: number | null): Promise<KeyvalError | null> {
    round.waiting.push(side);
    round.mayOpen ||= round.waiting.filter(({ process }) => process.state !== 'dead').length === team.size;
    const aborter = new AbortController();
    const options = { signal: aborter.signal, ...(waitMs === null ? {} : { waitMs }) };
    void this.#abortIfHopeless(side, team, round, aborter);
    const result = await side.attempt('barrier', side.client.barrier(team.name, team.size).wait(options));
    aborter.abort();
    if (result instanceof KeyvalError) {
      team.isBroken = true;
      round.waiting.splice(round.waiting.indexOf(side), 1);
      return result;
    }
    round.hasOpened = true;
    this.counters.count('barriersPassed');
    // After a data loss the barrier may open early, because clients from two different rounds can wait together.
    if (!round.mayOpen && this.restarts === team.restarts) {
      const text = `${side.name} passed '${team.name}', although its ${team.size} members never waited together`;
      this.world.fail('C25: barrier opened early', text);
    }
    return null;
  }

  async #abortIfHopeless(side: SideClient, team: Team, round: Round, aborter: AbortController): Promise<void> {
    do await side.sleep(PATIENCE_MS);
    while (!aborter.signal.aborted && this.#mustOpen(team, round));
    aborter.abort();
  }

  /**
   * Returns true if a client that is waiting at the barrier can still expect it to open, for example because another
   * party has already passed it in the same round of waiting.
   */
  #mustOpen({ restarts, members, size, isBroken }: Team, { hasOpened }: Round): boolean {
    if (this.restarts !== restarts) return false;
    const isIntact = !isBroken && members.every(({ process }) => process.state !== 'dead');
    return hasOpened || (isIntact && (members.length === size || this.load.running));
  }
}
