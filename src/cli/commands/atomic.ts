/** `keyval atomic [FILE]` runs a list of operations, given as JSON, as one transaction. */
import type { Fence } from '../../client/input/fence.ts';
import type { AtomicOperation, AtomicResult } from '../../client/transactions/operations.ts';
import { ATOMIC_JSON_BYTES_MAX, atomicResultToJson, parseAtomicJson } from '../../documents/atomic-json.ts';
import { ExitCode, KeyvalError, usage } from '../../errors.ts';
import { readSmallFile } from '../../io/fs/files.ts';
import type { Command } from '../shared/command.ts';
import { valueOption } from '../shared/command-line.ts';
import { withClient } from '../shared/connection.ts';
import { fenceOf, fenceOptions } from '../shared/fence.ts';
import { documentText, type Format, oneLine, printReport } from '../shared/output.ts';
import { print, readInput, unlessReaderGone } from '../shared/streams.ts';
import type { Values } from '../shared/values.ts';

export const atomic: Command = {
  name: 'atomic',
  operands: ['FILE'],
  optionalOperands: 1,
  summary: 'run several checks, reads and writes as one transaction',
  details: [
    'Reads a JSON list of operations from FILE, from standard input or from --operations, and applies all of its writes or none. All keys must share a {tag}. Checks and gets see the keys as they are before the writes.',
    'The operations are {"check": KEY} with one of "revision", "value" and "exists"; {"get": KEY}; {"put": KEY, "value": TEXT} with an optional "ttlMs" or "keepTtl"; {"delete": KEY}; {"expire": KEY, "ttlMs": N}, where null removes the TTL; {"incr": KEY} with optional "by", "min", "max" and "ttlMs"; and {"publish": CHANNEL, "value": TEXT}. For binary data, add 64 to the name of a field and pass base64, as in "value64".',
    'Prints the revision, the sum of the first incr and the result of each get. If a check fails, the exit code is 4, and the error message and --output json report the index of the operation, counted from 0. The exit code is 6 if the --fence token is no longer valid.',
  ].join('\n\n'),
  options: {
    operations: valueOption('the operations as JSON text, instead of FILE'),
    ...fenceOptions,
    'lock-key': valueOption('key of the lock that --fence refers to; required with --fence'),
  },
  examples: [
    ['keyval atomic order.json', 'run the operations in a file'],
    [
      `keyval atomic --operations '[{"incr":"{a}1","by":-5,"min":0},{"incr":"{a}2","by":5}]'`,
      'move 5 from one counter to another, unless the first would become negative',
    ],
    [
      'keyval atomic job.json --fence "$KEYVAL_FENCE" --lock-key "$KEYVAL_LOCK_KEY"',
      'inside keyval lock, commit only while that lock is still held',
    ],
  ],
  async run({ operands: [file], values, format }) {
    const options = fenceOption(values);
    const operations = parseAtomicJson(await readDocument(file, values.text('operations')));
    const result = await withClient(values, (client) =>
      client.atomic(operations, options).catch((error: unknown) => reportRejection(format, error)),
    );
    await printReport(format, { ok: true, ...atomicResultToJson(result) }, resultText(operations, result));
  },
};

/** Returns the `fence` option. A transaction has several keys, so the lock's key has no default. */
function fenceOption(values: Values): { readonly fence?: Fence } {
  const options = fenceOf('', values);
  if (options.fence === undefined || values.text('lock-key')) return options;
  throw usage('--fence requires --lock-key here; inside keyval lock, pass --lock-key "$KEYVAL_LOCK_KEY"');
}

async function readDocument(file: string | undefined, text: string | undefined): Promise<Uint8Array | string> {
  if (text !== undefined && file !== undefined) throw usage('FILE cannot be combined with --operations');
  if (text !== undefined) return text;
  if (file === undefined && process.stdin.isTTY)
    throw usage('missing operations; pass FILE or --operations JSON, or - to type them');
  if (file === undefined || file === '-') return await readInput(ATOMIC_JSON_BYTES_MAX);
  if (/^\s*(\[\s*\{|\{\s*")/.test(file)) throw usage('FILE must be the name of a file; pass JSON with --operations');
  return await readSmallFile(file, ATOMIC_JSON_BYTES_MAX, 'FILE');
}

/** Prints which operation prevented the commit, if the format is JSON, and rethrows the error. */
async function reportRejection(format: Format, error: unknown): Promise<never> {
  const isRejection = error instanceof KeyvalError && error.exitCode === ExitCode.conflict;
  if (isRejection && format !== 'table') {
    const document = { ok: false, index: error.index ?? null, revision: error.revision?.toString() ?? null };
    await unlessReaderGone(print(`${documentText(format, document)}\n`));
  }
  throw error;
}

function resultText(
  operations: readonly AtomicOperation<Uint8Array>[],
  { revision, sum, values }: AtomicResult<Uint8Array>,
): string {
  const keys = operations.flatMap((operation) => ('get' in operation ? [oneLine(Buffer.from(operation.get))] : []));
  const gets = values.map((value, at) =>
    value === null ? `missing\t${keys[at]}` : `value\t${keys[at]}\t${oneLine(value)}`,
  );
  return [`revision\t${revision}`, ...(sum === null ? [] : [`sum\t${sum}`]), ...gets].join('\n');
}
