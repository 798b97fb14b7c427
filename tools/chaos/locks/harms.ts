/**
 * Plans and injects the faults ("harms") for client processes that hold locks: kills, pauses and network cuts. The seed
 * determines the sequence.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Prng } from '../../../src/base/prng.ts';
import { randomShare, shuffled } from '../faults.ts';
import { NO_FAULTS } from '../relay.ts';
import type { Scene } from '../scene.ts';
import type { Program } from './programs.ts';

export const harmKinds = ['kill', 'pause', 'cut'] as const;
export type HarmKind = (typeof harmKinds)[number];

export interface Harm {
  readonly kind: HarmKind;
  /** The time of the fault, counted from the start of the run. */
  readonly atMs: number;
  /** How long the process stays paused, disconnected or dead, as a multiple of its session's lease. */
  readonly leases: number;
  /** Whether a network cut drops bytes and resets connections, instead of delaying the traffic. */
  readonly loses: boolean;
  /** The fraction of the nodes that the process cannot reach during a network cut. */
  readonly share: number;
  /** Whether a kill or a pause first waits, for a limited time, until the process holds a lock. */
  readonly hitsHolder: boolean;
}

/** A fault that was injected into a client process. Its times are on the same clock as the operation logs. */
export interface Harmed {
  readonly kind: HarmKind;
  /** The name of the affected process. */
  readonly name: string;
  readonly leaseMs: number;
  readonly fromNs: number;
  readonly untilNs: number;
}

const EVERY_MS = 2500;
const KILLS = 0.3;
const CUTS = 0.2;
/**
 * The range of times for which a client process is paused or disconnected, as multiples of its lease duration. The
 * first pause of a run is always the longest.
 */
const LEASES = { min: 0.5, max: 10 } as const;
const LONGEST_LEASES = 10.3;
const CUT_LEASES_MAX = 4;
const AWAY_LEASES_MAX = 1;
/** The longest pause of a client process lasts at most this fraction of the run's duration. */
const LONGEST_SHARE = 0.6;
const LEASE_MS_MAX = 2000;
/** The fraction of kills and pauses that are postponed until the targeted client process holds a lock. */
const HOLDERS = 0.8;
const HOLDING_MS_MAX = 3000;
const SHARE_OF_ALL = 0.5;

export function planHarms(seconds: number, random: Prng): Harm[] {
  const runMs = seconds * 1000;
  const longest = Math.min(LONGEST_LEASES, (runMs * LONGEST_SHARE) / LEASE_MS_MAX);
  const count = Math.max(2, Math.floor(runMs / EVERY_MS));
  return Array.from({ length: count }, (_, index) => {
    const atMs = (index * runMs) / count;
    const leases = Math.min(longest, LEASES.min * (LEASES.max / LEASES.min) ** random.float());
    const draw = random.float();
    const share = random.float() < SHARE_OF_ALL ? 1 : random.float();
    const rest = { atMs, loses: random.float() < 0.5, share, hitsHolder: random.float() < HOLDERS };
    if (index === 0) return { ...rest, kind: 'pause', leases: longest, hitsHolder: true };
    if (draw < KILLS) return { ...rest, kind: 'kill', leases: random.float() * AWAY_LEASES_MAX };
    if (draw < KILLS + CUTS) return { ...rest, kind: 'cut', leases: Math.min(leases, CUT_LEASES_MAX) };
    return { ...rest, kind: 'pause', leases };
  });
}

export class Harmer {
  readonly done: Harmed[] = [];
  readonly #scene: Scene;
  readonly #idle: Set<Program>;
  readonly #nowNs: () => number;
  readonly #random: Prng;

  constructor(scene: Scene, programs: readonly Program[], nowNs: () => number, random: Prng) {
    this.#scene = scene;
    this.#idle = new Set(programs);
    this.#nowNs = nowNs;
    this.#random = random;
  }

  /** Injects the faults concurrently, but only one per process at a time. Resolves when all have ended. */
  async injectAll(plan: readonly Harm[], stop: AbortSignal): Promise<void> {
    const startMs = performance.now();
    const running: Promise<void>[] = [];
    for (const harm of plan) {
      await delay(Math.max(0, startMs + harm.atMs - performance.now()), undefined, { signal: stop }).catch(() => null);
      if (stop.aborted) break;
      running.push(this.#inject(harm));
    }
    await Promise.all(running);
  }

  async #inject(harm: Harm): Promise<void> {
    const [program] = shuffled([...this.#idle], this.#random);
    if (program === undefined) return; // Skip this fault: all client processes are already affected by one.
    this.#idle.delete(program);
    const { name, leaseMs } = program;
    const fromNs = await (harm.kind === 'cut' ? this.#cut(program, harm) : this.#signal(program, harm));
    this.done.push({ kind: harm.kind, name, leaseMs, fromNs, untilNs: this.#nowNs() });
    if (harm.kind === 'kill') {
      await delay(harm.leases * leaseMs);
      await program.start();
    }
    this.#idle.add(program);
  }

  /** Kills or pauses the process, and returns the time at which the fault started. */
  async #signal(program: Program, { kind, leases, hitsHolder }: Harm): Promise<number> {
    if (hitsHolder) await program.untilHolding(HOLDING_MS_MAX);
    const pause = kind === 'pause' ? await program.pause(leases * program.leaseMs) : null;
    const fromNs = this.#nowNs();
    await (pause?.awake ?? program.kill());
    return fromNs;
  }

  /** Cuts the process off from some nodes, and returns the time at which the fault started. */
  async #cut(program: Program, { leases, loses, share }: Harm): Promise<number> {
    const { relays, hosts } = this.#scene;
    const nodes = hosts.nodes.map(({ host }) => host);
    const some = randomShare(nodes, share, this.#random);
    const fromNs = this.#nowNs();
    await relays.between(program.host, some, { cut: loses ? 'drop' : 'hold' });
    await delay(leases * program.leaseMs);
    await relays.between(program.host, some, NO_FAULTS);
    return fromNs;
  }
}
