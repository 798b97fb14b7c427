/**
 * Tests distributed barriers (C25). A fixed team of exactly n clients passes a barrier for n parties twice. The check
 * therefore knows when the barrier may open, and no extra client can hide a bug by releasing a stuck waiter.
 */
import { KeyvalError } from '../../../src/errors.ts';
import { chance, pick, spread } from '../../../src/testing/cluster/swarm.ts';
import type { SideClient } from '../combined/side-client.ts';
import { PREFIX, Recipe } from './recipe.ts';

const NAME = `${PREFIX}{barrier}`;
const ROUNDS = 2;
/** The interval at which a waiting member checks whether its barrier can still open. */
const PATIENCE_MS = 3000;

interface Round {
  /** The clients of the members whose `wait` has been called and has not failed. */
  readonly waiting: SideClient[];
  /** True if all members have been waiting at the same time. */
  mayOpen: boolean;
  hasOpened: boolean;
}

interface Team {
  readonly name: string;
  readonly size: number;
  readonly restarts: number;
  readonly members: SideClient[];
  readonly rounds: readonly Round[];
  /** True if a client of the team has stopped waiting at the barrier. */
  isBroken: boolean;
}

export class Barriers extends Recipe {
  readonly name = 'barrier';
  override readonly loops = 2;
  #team: Team | null = null;
  #teams = 0;

  async step(side: SideClient): Promise<void> {
    if (this.#team === null || this.#team.members.length === this.#team.size)
      this.#team = this.#newTeam(pick(side.random, [2, 3]));
    await this.#join(side, this.#team, chance(side.random, 0.15) ? Math.round(spread(side.random, 1, 2000)) : null);
    await side.sleep(spread(side.random, 1000, 6000));
  }

  async probe(sides: readonly SideClient[]): Promise<unknown> {
    const team = this.#newTeam(sides.length);
    return (await Promise.all(sides.map((side) => this.#join(side, team, null)))).find((error) => error !== null);
  }

  #newTeam(size: number): Team {
    this.#teams += 1;
    const rounds = Array.from({ length: ROUNDS }, () => ({ waiting: [], mayOpen: false, hasOpened: false }));
    return {
      name: `${NAME}/${this.#teams}`,
      size,
      restarts: this.restartsOf(NAME),
      members: [],
      rounds,
      isBroken: false,
    };
  }

  /** Passes the barrier in each round. Returns the error if the member gives up. */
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
    if (!round.mayOpen && this.restartsOf(NAME) === team.restarts) {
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

  /** Returns true if the barrier is required to open for this round, for example because one member has passed it. */
  #mustOpen({ restarts, members, size, isBroken }: Team, { hasOpened }: Round): boolean {
    if (this.restartsOf(NAME) !== restarts) return false;
    const isIntact = !isBroken && members.every(({ process }) => process.state !== 'dead');
    return hasOpened || (isIntact && (members.length === size || this.load.running));
  }
}
