/**
 * Tunes the garbage collector and the compilers of a `keyval-node` process. A program that embeds a node is not
 * affected.
 *
 * The V8 version in Node.js 26 counts short-lived buffers (large values, TLS, HTTP bodies) against the old generation,
 * whose limit grows only a little at a time, so it marks the entire heap several times per second.
 *
 * This V8 version rereads these flags whenever it uses them, so they are safe to change at run time. Other versions are
 * not tuned.
 */
import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { systemTimers } from '../../io/process/clock.ts';

/** The version of V8 for which keyval's flags were measured, and in which they may change at run time. */
export const TUNED_V8 = '14.6.';

/**
 * The V8 flags of a running node. They reduce full collections and compilation. With V8's defaults, compilation took up
 * to a third of a node's CPU time in its first minute at a moderate load, measured on Node.js 24.
 */
const FLAGS: Readonly<Record<string, number>> = {
  // Keys are stored outside the JavaScript heap, so letting the heap double costs little memory.
  '--heap-growing-percent': 100,
  // TurboFan's work pays off only after far more than the default 3,000 calls. V8 multiplies this value by the size of
  // a function, up to 60 KiB, and the product must fit into 31 bits.
  '--invocation-count-for-turbofan': 30_000,
  // A request passes through many small functions. This budget repays its compilation within a node's first 500,000
  // mixed calls. A higher one does not, and each new kind of request then delays other clients.
  '--max-inlined-bytecode-size-cumulative': 3000,
};

/**
 * The V8 flags while a node loads its keys. V8 counts the growing key table against the old generation, so letting the
 * heap grow further saves about two thirds of the full collections.
 */
const LOADING_FLAGS: Readonly<Record<string, number>> = { '--heap-growing-percent': 400 };
/** A node that is not ready yet is loading keys if it has this much memory outside the JavaScript heap. */
const LOADING_BYTES = 16 * 1024 * 1024;
const LOADING_CHECK_MS = 50;

/** A small heap may accumulate about this much garbage, or this share of `--max-memory` if that is less. */
const GARBAGE_BYTES_MAX = 96 * 1024 * 1024;
const GARBAGE_SHARE = 1 / 16;
const GROWTH_PERCENT = { min: 100, max: 400 } as const;
const GROWTH_CHECK_MS = 500;
/** Large buffers count as turning over for this many checks after their total has changed by this much in one. */
const TURNOVER = { bytes: 4 * 1024 * 1024, checks: 20 } as const;

/** The size from which a half of the young generation stops growing. V8 doubles the halves, so they end at 8 MiB. */
const SEMI_SPACE_BYTES = 6 * 1024 * 1024;
const SEMI_SPACE_CHECK_MS = 250;

/**
 * Returns the V8 flags to set for this V8 version. Flags that the user passed to Node.js (`execArgv`) are not
 * overridden.
 */
export function v8Flags(v8Version: string, execArgv: readonly string[], isLoading = false): string[] {
  if (!v8Version.startsWith(TUNED_V8)) return [];
  return Object.entries(isLoading ? LOADING_FLAGS : FLAGS)
    .filter(([name]) => !execArgv.some((given) => given.replaceAll('_', '-').split('=')[0] === name))
    .map(([name, value]) => `${name}=${value}`);
}

/**
 * Applies the flags. Call it after all modules are loaded, because V8 rejects cached code that was
 * compiled with different flags.
 */
export function tuneV8(isLoading = false): void {
  for (const flag of v8Flags(process.versions.v8, process.execArgv, isLoading)) setFlagsFromString(flag);
}

/** Applies the flags when the node is ready, and the flags for loading as soon as it starts to load many keys. */
export function tuneV8During(startUp: Promise<void>): void {
  const check = (): void => {
    if (getHeapStatistics().external_memory >= LOADING_BYTES) tuneV8(true);
    else timer = systemTimers.after(LOADING_CHECK_MS, check);
  };
  let timer = systemTimers.after(LOADING_CHECK_MS, check);
  const onEnd = (): void => {
    timer.cancel();
    tuneV8();
  };
  startUp.then(onEnd, onEnd);
}

/** Returns how far the old generation may grow before its next collection, given the size of its contents. */
export function growthPercentOf(liveBytes: number, maxMemoryBytes: number): number {
  const garbageBytes = Math.min(GARBAGE_BYTES_MAX, GARBAGE_SHARE * (maxMemoryBytes || Number.POSITIVE_INFINITY));
  return Math.max(GROWTH_PERCENT.min, Math.min(GROWTH_PERCENT.max, 100 * Math.round(garbageBytes / liveBytes)));
}

/**
 * Lets a small heap grow further while large buffers turn over, because each counts against it until a full collection.
 * At other times, the growth would only cost page faults. V8 reads its own flag for a minimum size only at the start.
 * Call it when the node is ready.
 */
export function scaleOldGeneration(maxMemoryBytes: number): void {
  if (!v8Flags(process.versions.v8, process.execArgv).some((flag) => flag.startsWith('--heap-growing-percent'))) return;
  let current: number = GROWTH_PERCENT.min;
  let [lastBytes, checksLeft] = [getHeapStatistics().external_memory, 0];
  const check = (): void => {
    const { external_memory: bytes, used_heap_size: heapBytes } = getHeapStatistics();
    checksLeft = Math.abs(bytes - lastBytes) >= TURNOVER.bytes ? TURNOVER.checks : checksLeft - 1;
    lastBytes = bytes;
    // The heap's garbage counts as live here, which can only make the growth smaller.
    const percent = checksLeft > 0 ? growthPercentOf(heapBytes, maxMemoryBytes) : GROWTH_PERCENT.min;
    if (percent !== current) setFlagsFromString(`--heap-growing-percent=${percent}`);
    current = percent;
    systemTimers.after(GROWTH_CHECK_MS, check).keepProcess?.(false);
  };
  check();
}

/**
 * Limits the young generation. At its default of 64 MiB, it takes much of a small node's size, and a collection causes
 * a long pause while thousands of clients connect. Its maximum size cannot be changed at run time, so this function
 * turns its growth off, and on again if V8 has shrunk it.
 */
export function limitYoungGeneration(): void {
  const isSetByUser = /semi.space/.test(`${process.execArgv} ${process.env.NODE_OPTIONS}`);
  if (isSetByUser || !process.versions.v8.startsWith(TUNED_V8)) return;
  let mayGrow = true;
  const check = (): void => {
    const space = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'new_space');
    const isSmall = space === undefined || space.space_used_size + space.space_available_size < SEMI_SPACE_BYTES;
    if (isSmall !== mayGrow) setFlagsFromString(`--semi-space-growth-factor=${isSmall ? 2 : 1}`);
    mayGrow = isSmall;
    systemTimers.after(SEMI_SPACE_CHECK_MS, check).keepProcess?.(false);
  };
  check();
}
