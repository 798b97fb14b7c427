/**
 * Defines the interface of an attack in `npm run hostile`, and the tally in which an attack records the node's
 * responses and any unexpected behaviour.
 */

import { setTimeout as delay } from 'node:timers/promises';
import type { Prng } from '../../src/base/prng.ts';
import { runLoops } from '../load.ts';

export interface AttackContext {
  /** The `host:port` addresses of a three-node cluster without a secret. Attacks target the first node. */
  readonly nodes: readonly string[];
  /** The address of a standalone node that has a secret and user accounts. */
  readonly guarded: string;
  readonly secret: string;
  /** The users file and the log file of the standalone node. */
  readonly usersFile: string;
  readonly guardedLog: string;
  /** The folder of the certificate authority, if the cluster requires TLS. */
  readonly authority?: string | undefined;
  /** The approximate duration of the attack. */
  readonly seconds: number;
  /** The number of connections for attacks that hold many open. */
  readonly connections: number;
  /** The number of requests for attacks that send bursts. */
  readonly requests: number;
  /** The fraction of cases to try, for attacks with a long list of cases. */
  readonly share: number;
  /** The port for an attack that starts its own cluster. */
  readonly port: number;
  readonly random: Prng;
  readonly tally: Tally;
}

export interface Attack {
  readonly name: string;
  readonly does: string;
  /** If false, the attack targets another cluster, so the latency of the well-behaved clients is not checked. */
  readonly timed?: boolean;
  /** If true, the well-behaved clients connect to the standalone node instead of the cluster. */
  readonly isAtGuarded?: boolean;
  /** If true, the attack runs against a cluster that requires TLS. */
  readonly needsTls?: boolean;
  run(context: AttackContext): Promise<void>;
}

/** The timeouts for a node's expected reactions. Tests, which do not check timings, raise them. */
export const patience: { hangMs: number; lateMs: number } = {
  /** A node that takes longer than this to react counts as hanging. */
  hangMs: 5000,
  /** A node may enforce one of its own timeouts this much too late. */
  lateMs: 1500,
};

/** The report lists at most this many distinct failures per attack. */
const TEXTS_MAX = 8;

export interface Findings extends Pick<Tally, 'attempts' | 'answered' | 'refused' | 'dropped' | 'hangs' | 'notes'> {
  readonly texts: readonly string[];
}

export class Tally {
  attempts = 0;
  answered = 0;
  refused = 0;
  dropped = 0;
  /** The number of times that a node did not reply in time. */
  hangs = 0;
  /** Additional measurements, each of which gets a line in the report. */
  readonly notes: string[] = [];
  readonly #texts: Map<string, number> = new Map();

  /** Records unexpected behaviour of the node. */
  failed(text: string): void {
    if (this.#texts.has(text) || this.#texts.size < TEXTS_MAX) this.#texts.set(text, (this.#texts.get(text) ?? 0) + 1);
  }

  /** Records that the node neither replied nor closed the connection in time. */
  hung(text: string): void {
    this.hangs += 1;
    this.failed(`hangs: ${text}`);
  }

  /** Records the failure `text` unless the condition holds. */
  expect(holds: boolean, text: string): void {
    if (!holds) this.failed(text);
  }

  get findings(): Findings {
    const { attempts, answered, refused, dropped, hangs, notes } = this;
    const texts = [...this.#texts].map(([text, times]) => (times > 1 ? `${text} (${times} times)` : text));
    return { attempts, answered, refused, dropped, hangs, notes, texts };
  }
}

/** Repeats `step` for `seconds`, with at most `atATime` steps in flight and `perSecond` starts per second. */
export async function untilOver(
  seconds: number,
  { atATime, perSecond }: { atATime: number; perSecond: number },
  step: (number: number) => Promise<void>,
): Promise<void> {
  const startMs = performance.now();
  await runLoops({ loops: atATime, count: Math.ceil(seconds * perSecond) }, async (number) => {
    await pause(startMs + (number * 1000) / perSecond - performance.now());
    if (performance.now() < startMs + seconds * 1000) await step(number);
  });
}

export async function pause(ms: number): Promise<void> {
  if (ms > 0) await delay(ms);
}

/** Returns a loopback source address. It changes every 1,000 connections, so that ephemeral ports do not run out. */
export function sourceAddress(index: number): string {
  return `127.0.1.${1 + (Math.floor(index / 1000) % 200)}`;
}
