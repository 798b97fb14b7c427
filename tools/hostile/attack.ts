/**
 * Defines the interface of an attack in `npm run hostile`, and the tally in which an attack records the node's
 * responses and any unexpected behaviour.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Prng } from '../../src/base/prng.ts';

export interface AttackContext {
  /** Nodes of a cluster of three without a secret, as `host:port`; the first one is attacked. */
  readonly nodes: readonly string[];
  /** A node alone, with a secret. */
  readonly guarded: string;
  readonly secret: string;
  /** Of that node. */
  readonly usersFile: string;
  readonly guardedLog: string;
  /** Where the cluster requires TLS: the folder of its authority. */
  readonly authority?: string | undefined;
  /** About how long the attack goes on. */
  readonly seconds: number;
  /** Connections of the attack that holds many. */
  readonly connections: number;
  /** Requests of those that send very many at once. */
  readonly requests: number;
  /** Share of the cases that are tried, of attacks that go through many. */
  readonly share: number;
  /** The port of a cluster of the attack's own. */
  readonly port: number;
  readonly random: Prng;
  readonly tally: Tally;
}

export interface Attack {
  readonly name: string;
  readonly does: string;
  /** False: the node of the honest clients is not the one attacked, and its times say nothing. */
  readonly timed?: boolean;
  /** The honest clients are users of the guarded node. */
  readonly isAtGuarded?: boolean;
  /** It gets a cluster that requires TLS. */
  readonly needsTls?: boolean;
  run(context: AttackContext): Promise<void>;
}

/** How long to wait for what must happen; where no times are judged, longer. */
export const patience: { hangMs: number; lateMs: number } = {
  /** A node that takes longer for anything counts as hanging. */
  hangMs: 5000,
  /** Later than a limit says. */
  lateMs: 1500,
};

/** Different things that went wrong are listed up to this number. */
const TEXTS_MAX = 8;

export interface Findings extends Pick<Tally, 'attempts' | 'answered' | 'refused' | 'dropped' | 'hangs' | 'notes'> {
  readonly texts: readonly string[];
}

export class Tally {
  attempts = 0;
  answered = 0;
  refused = 0;
  dropped = 0;
  /** Times a node did not answer in time. */
  hangs = 0;
  /** Figures worth a line in the report. */
  readonly notes: string[] = [];
  readonly #texts: Map<string, number> = new Map();

  /** Not as it should be. */
  failed(text: string): void {
    if (this.#texts.has(text) || this.#texts.size < TEXTS_MAX) this.#texts.set(text, (this.#texts.get(text) ?? 0) + 1);
  }

  /** The node should have answered or closed, and did neither in time. */
  hung(text: string): void {
    this.hangs += 1;
    this.failed(`hangs: ${text}`);
  }

  /** Fails with `text` unless it holds. */
  expect(holds: boolean, text: string): void {
    if (!holds) this.failed(text);
  }

  get findings(): Findings {
    const { attempts, answered, refused, dropped, hangs, notes } = this;
    const texts = [...this.#texts].map(([text, times]) => (times > 1 ? `${text} (${times} times)` : text));
    return { attempts, answered, refused, dropped, hangs, notes, texts };
  }
}

/** Runs `step` over and over, `atATime` of them side by side and at most `perSecond`, until the time is up. */
export async function untilOver(
  seconds: number,
  { atATime, perSecond }: { atATime: number; perSecond: number },
  step: (number: number) => Promise<void>,
): Promise<void> {
  const startMs = performance.now();
  const numbers = Array.from({ length: Math.ceil(seconds * perSecond) }, (_, index) => index);
  await onEach(numbers, atATime, async (number) => {
    await pause(startMs + (number * 1000) / perSecond - performance.now());
    if (performance.now() < startMs + seconds * 1000) await step(number);
  });
}

/** Runs `step` on each item, `atATime` of them side by side. */
export async function onEach<T>(items: Iterable<T>, atATime: number, step: (item: T) => Promise<void>): Promise<void> {
  const rest = items[Symbol.iterator]();
  const worker = async (): Promise<void> => {
    for (let next = rest.next(); !next.done; next = rest.next()) await step(next.value);
  };
  await Promise.all(Array.from({ length: atATime }, worker));
}

export async function pause(ms: number): Promise<void> {
  if (ms > 0) await delay(ms);
}

/** An address of this machine to connect from, of its own for each thousand connections. */
export function sourceAddress(index: number): string {
  return `127.0.1.${1 + (Math.floor(index / 1000) % 200)}`;
}
