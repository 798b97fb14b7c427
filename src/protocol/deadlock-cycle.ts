/**
 * Formats and parses the cycle of lock waits in a KV_DEADLOCK error. The error text on the wire has a human-readable
 * message, a zero byte and the cycle as JSON. A client that ignores the JSON can still show the message.
 */
import type { DeadlockStep } from '../errors.ts';

/** The maximum number of waits of a deadlock cycle that an error includes. */
export const CYCLE_STEPS_MAX = 16;
/** The maximum number of characters of a key or client name in a message. */
const SHOWN_MAX = 100;
/** The maximum size of a JSON-encoded cycle that the decoder accepts. */
const JSON_BYTES_MAX: number = 64 * 1024;
/** The separator between the message and the JSON. */
const SEPARATOR = '\0';

const encoder = new TextEncoder();
const lenient = new TextDecoder();
const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** Truncates a key or client name for display, and replaces control characters, line separators and direction marks. */
export function toDisplayText(text: string): string {
  const plain = text.replaceAll(/[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu, '\ufffd');
  return plain.length <= SHOWN_MAX ? plain : `${plain.slice(0, SHOWN_MAX - 1).replace(/[\ud800-\udbff]$/, '')}…`;
}

/** Decodes a key and prepares it for display. */
export function displayKey(key: Uint8Array): string {
  return toDisplayText(lenient.decode(key));
}

/** Returns true if a result of `toDisplayText` is certainly the original text, with nothing replaced or cut off. */
export function isCompleteDisplayText(shown: string): boolean {
  return !shown.includes('\ufffd') && !shown.endsWith('…');
}

/** Returns the error message for a deadlock cycle, starting with the client that receives the error. */
export function describeCycle(cycle: readonly DeadlockStep[]): string {
  const waits = cycle.map(({ name, flow, key, mode, waitsMs, isBehind }, index) => {
    const next = cycle[(index + 1) % cycle.length] as DeadlockStep;
    const blocker = index + 1 < CYCLE_STEPS_MAX ? `${next.name} (flow ${next.flow})` : 'another client';
    const how = isBehind ? `queued behind ${blocker}` : `held by ${blocker}`;
    return `${name} (flow ${flow}) has waited ${(waitsMs / 1000).toFixed(1)} s for '${key}' (${mode}), ${how}`;
  });
  return `deadlock: ${waits.join('; ')}. The first of these waits was the most recent and has been aborted; release your locks and retry`;
}

export function encodeCycle(cycle: readonly DeadlockStep[]): Uint8Array {
  return encoder.encode(JSON.stringify(cycle.slice(0, CYCLE_STEPS_MAX)));
}

/** Parses a JSON-encoded deadlock cycle. Returns null if the input is invalid or too large. */
export function decodeCycle(bytes: Uint8Array): DeadlockStep[] | null {
  if (bytes.length > JSON_BYTES_MAX) return null;
  try {
    return cycleOf(JSON.parse(decoder.decode(bytes)));
  } catch (error) {
    if (error instanceof SyntaxError || error instanceof TypeError) return null;
    throw error;
  }
}

function cycleOf(value: unknown): DeadlockStep[] | null {
  if (!Array.isArray(value) || value.length === 0 || value.length > CYCLE_STEPS_MAX) return null;
  const steps = value.map(stepOf);
  return steps.every((step) => step !== null) ? steps : null;
}

function stepOf(value: unknown): DeadlockStep | null {
  if (typeof value !== 'object' || value === null) return null;
  const { session, name, flow, key, mode, waitsMs, isBehind } = value as Record<string, unknown>;
  if (typeof session !== 'string' || typeof name !== 'string' || typeof key !== 'string') return null;
  if (typeof mode !== 'string' || typeof isBehind !== 'boolean') return null;
  if (typeof flow !== 'number' || typeof waitsMs !== 'number') return null;
  return { session, name: toDisplayText(name), flow, key: toDisplayText(key), mode, waitsMs, isBehind };
}

/** Returns the wire text of a KV_DEADLOCK error: the message, a zero byte and the cycle as JSON. */
export function failText(cycle: readonly DeadlockStep[]): string {
  return `${describeCycle(cycle)}${SEPARATOR}${lenient.decode(encodeCycle(cycle))}`;
}

/**
 * Splits the wire text of a KV_DEADLOCK error into its message and its cycle. The cycle is undefined if it is missing
 * or invalid.
 */
export function splitFailText(text: string): { message: string; cycle: DeadlockStep[] | undefined } {
  const at = text.indexOf(SEPARATOR);
  if (at < 0) return { message: text, cycle: undefined };
  return { message: text.slice(0, at), cycle: decodeCycle(encoder.encode(text.slice(at + 1))) ?? undefined };
}
