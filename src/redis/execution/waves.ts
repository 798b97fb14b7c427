/** Runs a connection's consecutive units in different slots as a wave, which keeps their order (X27). */
import type { Client } from '../../client/client.ts';
import type { NodeContext } from '../../node/context.ts';
import { WAVE_BYTES_MAX, WAVE_STEPS_MAX, WAVE_VERSION } from '../../protocol/limits.ts';
import { withTimeout } from '../../waiting.ts';
import { OutageError, replyOfError } from '../errors.ts';
import type { NativeKeys } from './native-keys.ts';
import { type Runner, type Scheduler, SKIPPED_TEXT } from './scheduler.ts';
import type { Transactions } from './transactions.ts';
import type { Outcome, Unit } from './unit.ts';
import { fitsWave, planWave, STEP_BYTES_MAX, type WaveStep } from './wave-plan.ts';

/** Starts a step, and resolves with the outcomes of its units, or with null if they have had no effect. */
type StepCall = () => Promise<Outcome[] | null> | undefined;

/** How long a wave waits for the keys of its transactions, so that a stalled one does not delay the steps before it. */
const READ_AHEAD_MS_MAX = 600;
/** The size of the commits and replies from which no further unit of a wave runs ahead. */
const AHEAD_BYTES_MAX: number = WAVE_BYTES_MAX / 2;

const inList = (outcome: Outcome): Outcome[] => [outcome];

export function hasWaves({ clusterMap }: NodeContext): boolean {
  return clusterMap !== null && clusterMap.settings.clusterVersion >= WAVE_VERSION;
}

export class Waves {
  readonly #context: NodeContext;
  readonly #keys: NativeKeys;
  readonly #transactions: Transactions;
  readonly #runner: Pick<Runner, 'send' | 'runAlone'>;
  /** The most units in the next wave of each connection whose waves have ended early, as with spread primaries. */
  readonly #sizes: WeakMap<Scheduler, number> = new WeakMap();

  constructor(
    context: NodeContext,
    keys: NativeKeys,
    transactions: Transactions,
    runner: Pick<Runner, 'send' | 'runAlone'>,
  ) {
    this.#context = context;
    this.#keys = keys;
    this.#transactions = transactions;
    this.#runner = runner;
  }

  /** Starts the wave of a connection's first unfinished unit, and ends its units in order. Returns false if it has none. */
  start(first: Unit): boolean {
    if (!fitsWave(first) || !hasWaves(this.#context)) return false;
    const size = this.#sizes.get(first.scheduler as Scheduler) ?? WAVE_STEPS_MAX;
    const isReadOnly = first.effect === 'read';
    // Strict reads without log entries would each wait for a round of confirmations.
    const logsReads = !isReadOnly || this.#context.settings.reads === 'strict';
    const steps = planWave(first, size, !(isReadOnly && logsReads));
    const client = steps.length === 0 ? null : this.#keys.openClient;
    if (client === null) return false;
    setState(steps, 'running');
    this.#sizes.set(first.scheduler as Scheduler, Math.min(4 * size, WAVE_STEPS_MAX));
    const send = (calls: readonly StepCall[]): void => this.#send(client, steps, calls, logsReads);
    if (isReadOnly || steps.every(({ keys }) => keys === null)) send(this.#callsOf(steps));
    else void this.#runAhead(steps).then(send);
    return true;
  }

  /** Returns calls that each send a native request, or read the keys of units that write nothing and then run those. */
  #callsOf(steps: readonly WaveStep[]): StepCall[] {
    let bytes = 0;
    let previous: Promise<unknown> = Promise.resolve();
    // The steps run one after another, so that the limit applies before the next reply is built.
    const read = async (units: readonly Unit[], keys: readonly string[]): Promise<Outcome[] | null> => {
      const [run] = await Promise.all([this.#transactions.readAhead(units, keys), previous]);
      const ran = bytes > AHEAD_BYTES_MAX ? null : await run?.();
      bytes += ran?.bytes ?? Number.POSITIVE_INFINITY;
      return ran?.outcomes ?? null;
    };
    return steps.map(({ units, keys }) => () => {
      if (keys === null) return this.#sendNative(units);
      const outcomes = read(units, keys).catch(outagesOrNull.bind(null, units));
      previous = outcomes;
      return outcomes;
    });
  }

  #sendNative(units: readonly Unit[]): ReturnType<StepCall> {
    return this.#runner.send(units[0] as Unit)?.then(inList);
  }

  /** Reads the keys of all transactions together, and runs them. Returns the calls of the leading steps that fit. */
  async #runAhead(steps: readonly WaveStep[]): Promise<StepCall[]> {
    const runs: Awaited<ReturnType<Transactions['readAhead']>>[] = [];
    const reads = steps.map(async ({ units, keys }, at) => {
      runs[at] = keys && (await this.#transactions.readAhead(units, keys).catch(() => null));
    });
    await withTimeout(Promise.all(reads), { timers: this.#context.ports.timers, ms: READ_AHEAD_MS_MAX });
    const calls: StepCall[] = [];
    let bytes = 0;
    for (const [at, step] of steps.entries()) {
      // A pause would let the earlier runs age.
      if (bytes > AHEAD_BYTES_MAX || (at > 0 && step.keys !== null && this.#transactions.isPausing)) break;
      const ran = step.keys === null ? null : await runs[at]?.();
      if (step.keys === null) calls.push(() => this.#sendNative(step.units));
      else if (ran && ran.bytes <= STEP_BYTES_MAX)
        calls.push(() => ran.commit().catch(outagesOrNull.bind(null, step.units)));
      else {
        avoidWaves(step);
        break;
      }
      bytes += ran?.bytes ?? 0;
    }
    return calls;
  }

  #send(client: Client<string>, steps: readonly WaveStep[], calls: readonly StepCall[], logsReads: boolean): void {
    const scheduler = steps[0]?.units[0]?.scheduler as Scheduler;
    const giveBack = (from: number, to: number): void => {
      setState(steps.slice(from, to), 'waiting');
      this.#sizes.set(scheduler, 2 * steps.slice(0, from).flatMap(({ units }) => units).length + 2);
    };
    const count = client.dispatcher.startWave<Outcome[]>({
      calls,
      logsReads,
      timeoutMs: client.timeoutMs,
      isOutage: (outcomes) => outcomes.some((outcome) => outcome instanceof OutageError),
      repeat: (index, followsOutage) => this.#runSingly(steps[index] as WaveStep, followsOutage),
      onEnded: (outcomes, index) => {
        for (const [at, unit] of (steps[index] as WaveStep).units.entries())
          scheduler.end(unit, outcomes[at] as Outcome);
      },
      onWithdrawn: (index, wasNull) => {
        if (wasNull) avoidWaves(steps[index] as WaveStep);
        giveBack(index, count);
        scheduler.countRound();
        scheduler.takeBack(steps[index]?.units[0] as Unit);
      },
    });
    if (count < steps.length) giveBack(count, steps.length);
    if (count > 0) return;
    avoidWaves(steps[0] as WaveStep);
    scheduler.takeBack(steps[0]?.units[0] as Unit);
  }

  async #runSingly({ units }: WaveStep, followsOutage: boolean): Promise<Outcome[]> {
    const outcomes: Outcome[] = [];
    for (const unit of units) {
      const isSkipped = followsOutage || outcomes.at(-1) instanceof OutageError;
      outcomes.push(isSkipped ? new OutageError(false, SKIPPED_TEXT) : await this.#runner.runAlone(unit));
    }
    return outcomes;
  }
}

/** After any error other than an outage, the units have had no effect, and running them in their turn gives the reply. */
function outagesOrNull(units: readonly Unit[], error: unknown): Outcome[] | null {
  const reply = replyOfError(error);
  return reply instanceof OutageError ? units.map(() => reply) : null;
}

function setState(steps: readonly WaveStep[], state: Unit['state']): void {
  for (const { units } of steps) for (const unit of units) unit.state = state;
}

function avoidWaves({ units }: WaveStep): void {
  for (const unit of units) unit.avoidsWaves = true;
}
