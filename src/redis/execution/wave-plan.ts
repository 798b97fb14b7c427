/** Decides which of a connection's waiting units form a wave, and which of them share a step (X27). */
import { WAVE_BYTES_MAX } from '../../protocol/limits.ts';
import type { Call } from '../commands/command.ts';
import type { Unit } from './unit.ts';

/** The most that a step may send. Its values are then sent inline, also with a header (Y3). */
export const STEP_BYTES_MAX: number = 60 * 1024;
/** More than the size of a request or an operation without its key and value. */
const HEADER_BYTES = 128;
/** The most keys that one step and an entire wave may read ahead. */
const STEP_KEYS_MAX = 16;
const WAVE_KEYS_MAX = 256;

/** A native request for one unit, or a transaction for consecutive units of one slot. */
export interface WaveStep {
  readonly units: readonly Unit[];
  /** The keys of the transaction, or null for a native request. */
  readonly keys: readonly string[] | null;
  /** The estimated size of the request. */
  readonly bytes: number;
}

/** Returns true for a unit of data commands in database 0 that has no WATCH or fence. */
export function fitsWave({ calls, watched, observed, fence, avoidsWaves }: Unit): boolean {
  return calls[0]?.prefix === '' && watched === null && observed === null && fence === null && !avoidsWaves;
}

function isNative({ calls }: Unit): boolean {
  const { command, args } = calls[0] as Call;
  return calls.length === 1 && command.waveRole !== undefined && (command.hasRequest?.(args) ?? true);
}

function bytesOf(units: readonly Unit[]): number {
  let bytes = 0;
  for (const { calls } of units)
    for (const { args } of calls) {
      bytes += HEADER_BYTES;
      for (const { length } of args) bytes += length;
    }
  return bytes;
}

/**
 * Returns up to `count` units from `first` on. They either only read, or start and end with a write, so that as few
 * reads as possible wait for a disk or get a log entry.
 */
function candidatesFrom(first: Unit, count: number): Unit[] {
  const units: Unit[] = [];
  for (let unit: Unit | null = first; unit?.state === 'waiting' && fitsWave(unit); unit = unit.next) {
    if (units.length === count || (first.effect === 'read' && unit.effect !== 'read')) break;
    units.push(unit);
  }
  if (first.effect !== 'read') units.length = units.findLastIndex(({ effect }) => effect !== 'read') + 1;
  return units;
}

function* stepsOf(units: readonly Unit[]): Generator<WaveStep> {
  for (let from = 0, to = 1; from < units.length; from = to++) {
    while (units[to]?.slot === units[from]?.slot) to += 1;
    const run = units.slice(from, to);
    if (run.every(isNative)) for (const unit of run) yield { units: [unit], keys: null, bytes: bytesOf([unit]) };
    else yield { units: run, keys: [...new Set(run.flatMap(({ keys }) => keys))], bytes: bytesOf(run) };
  }
}

/** Returns the steps of the wave that starts with `first`, or none if a batch (X4) or a single request will do. */
export function planWave(first: Unit, unitsMax: number, mayRunAhead: boolean): WaveStep[] {
  const steps: WaveStep[] = [];
  const written = new Set<string>();
  const incremented = new Set<string>();
  let [bytes, keyCount] = [0, 0];
  for (const step of stepsOf(candidatesFrom(first, unitsMax))) {
    const { units, keys } = step;
    bytes += step.bytes;
    keyCount += keys?.length ?? 0;
    if (step.bytes > STEP_BYTES_MAX || bytes > WAVE_BYTES_MAX / 2 || keyCount > WAVE_KEYS_MAX) break;
    // A transaction is read ahead, so it would miss the wave's earlier writes.
    if (keys !== null && (!mayRunAhead || keys.length > STEP_KEYS_MAX || keys.some((key) => written.has(key)))) break;
    const unit = units[0] as Unit;
    const role = keys === null ? unit.calls[0]?.command.waveRole : undefined;
    // A failed increment reads its key again to choose its error.
    if (role === 'increment') incremented.add(unit.keys[0] as string);
    else if ((role === 'replace' || unit.effect === 'delete') && incremented.has(unit.keys[0] as string)) break;
    for (const { effect, keys } of units) if (effect !== 'read') for (const key of keys) written.add(key);
    steps.push(step);
  }
  return steps.some(({ units }) => units[0]?.slot !== first.slot) ? steps : [];
}
