/**
 * `keyval register KEY VALUE` maintains an ephemeral key until the process receives a signal.
 *
 * The key's lock has the label `register`. `keyval locks break` deletes the key, but a running holder restores it.
 * `keyval restore` treats the key as existing, and `keyval import` counts its line against `--max-errors`.
 */
import type { Key } from '../../client/input/key-buffer.ts';
import type { Registration } from '../../client/locks/registration.ts';
import { ExitCode, KeyvalError } from '../../errors.ts';
import { systemTimers } from '../../io/process/clock.ts';
import { LEASE_MS_MAX, LEASE_MS_MIN } from '../../protocol/limits.ts';
import { delay } from '../../waiting.ts';
import { Interruption } from '../bulk/interruption.ts';
import type { Command } from '../shared/command.ts';
import { valueOption } from '../shared/command-line.ts';
import { type BytesClient, openClient } from '../shared/connection.ts';
import { keyField, keyOf, keyOptions, quoted, valueBytes, valueDetails } from '../shared/key.ts';
import { printResult } from '../shared/output.ts';
import { note, unlessReaderGone } from '../shared/streams.ts';

/** The length of the timer that keeps the process running, which an idle client does not do. */
const IDLE_MS = 3_600_000;

export const register: Command = {
  name: 'register',
  operands: ['KEY', 'VALUE'],
  summary: 'store an ephemeral key for as long as this command runs',
  details: [
    `${valueDetails} It may have up to 64 KiB. Prints "registered" once the key exists. On SIGINT, SIGTERM or SIGHUP, keyval deletes the key and exits with 0. If keyval is killed or cut off, the key disappears when --lease expires.`,
    'If the key is lost, keyval writes it again as soon as it can, and reports both events on standard error. The exit code is 4 if the key exists and is persistent, and 6 if another client still holds it after --wait.',
  ].join('\n\n'),
  options: {
    ...keyOptions,
    lease: valueOption('time after which the key disappears if this process stops responding: 100ms to 60s', '10s'),
    wait: valueOption(
      'maximum time to wait while another client has registered or locked the key: milliseconds, or 10s, 5m; 0 tries once',
      'no limit',
    ),
  },
  examples: [
    ['keyval register svc/api/host-1 10.0.0.7:8080', 'announce a service until this command is stopped'],
    ['keyval register svc/api/host-1 10.0.0.7:8080 --wait 0', 'fail if another process has registered the key'],
  ],
  async run({ operands: [operand = '', text = ''], values, format }) {
    const key = keyOf(operand, values);
    const leaseMs = values.durationMs('lease', LEASE_MS_MIN, LEASE_MS_MAX);
    const waitMs = values.durationMs('wait', 0);
    const value = await valueBytes(text);
    const interruption = new Interruption();
    const { signal } = interruption;
    try {
      await using client = await openClient(values, { signal, ...(leaseMs === undefined ? {} : { leaseMs }) });
      await using registration = await acquire(client, { operand, key, value, waitMs, signal });
      reportEvents(registration, quoted(operand));
      await unlessReaderGone(printResult(format, { ...keyField(key), registered: true }, 'registered'));
      while (!signal.aborted) await delay(systemTimers, IDLE_MS, signal);
      return ExitCode.ok;
    } catch (error) {
      if (interruption.exitCode === null) throw error;
      return interruption.exitCode;
    }
  },
};

interface Request {
  readonly operand: string;
  readonly key: Key;
  readonly value: Uint8Array;
  readonly waitMs: number | undefined;
  readonly signal: AbortSignal;
}

/** Registers the key. The first attempt does not wait, so that the reason for a delay can be printed. */
async function acquire(client: BytesClient, request: Request): Promise<Registration<Uint8Array>> {
  const { operand, key, value, waitMs, signal } = request;
  try {
    return await client.register(key, value, { signal, waitMs: 0 });
  } catch (error) {
    if (waitMs === 0 || !(error instanceof KeyvalError) || error.code !== 'KV_LOCK_BUSY') throw error;
  }
  note(`waiting for another client to release ${quoted(operand)}; keyval locks shows the holder`);
  return client.register(key, value, { signal, ...(waitMs === undefined ? {} : { waitMs }) });
}

function reportEvents(registration: Registration<Uint8Array>, name: string): void {
  registration.on('lost', ({ code, message }) => note(`lost ${name}: ${code}: ${message}`));
  registration.on('error', ({ code, message }) => note(`cannot restore ${name} yet: ${code}: ${message}`));
  registration.on('restored', () => note(`restored ${name}`));
}
