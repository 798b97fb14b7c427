/**
 * The child process that runs the attacks of `npm run hostile`. It is a separate, low-priority process, so that its own
 * CPU usage is not mistaken for a slowdown of the node.
 */
import { Prng } from '../../src/base/prng.ts';
import { answerQuestions } from '../child.ts';
import { type AttackContext, type Findings, Tally } from './attack.ts';
import { attacks } from './attacks/index.ts';

export type AttackOrder = Omit<AttackContext, 'random' | 'tally'> & {
  readonly attack: string;
  readonly seed: number;
};

export interface AttackOutcome {
  readonly findings: Findings;
  readonly cpuMs: number;
}

async function carryOut(order: AttackOrder): Promise<AttackOutcome> {
  const tally = new Tally();
  const before = process.cpuUsage();
  // Each attack has its own random sequence, so that it does not reuse the sessions and keys of an earlier one.
  const random = new Prng(order.seed).fork(order.attack);
  try {
    await attacks.find(({ name }) => name === order.attack)?.run({ ...order, random, tally });
  } catch (error) {
    tally.failed(`broken off: ${(error as Error).message}`);
  }
  const { user, system } = process.cpuUsage(before);
  return { findings: tally.findings, cpuMs: (user + system) / 1000 };
}

answerQuestions(carryOut);
