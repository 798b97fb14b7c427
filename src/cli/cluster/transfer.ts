/** `keyval cluster transfer`: moves primaries to other nodes, without an error for clients. */
import { ExitCode } from '../../errors.ts';
import { printResults } from '../shared/output.ts';
import { usage, type Values } from '../shared/values.ts';
import type { Action } from './action.ts';
import { handOver, handOversText, type Transfer } from './hand-overs.ts';
import { toMemberAddress } from './member-address.ts';

/** Without --timeout: a hand-over takes milliseconds, unless the node that takes over is behind. */
const WAIT_MS = 10_000;

export const transferAction: Action = {
  name: 'transfer',
  synopsis: 'transfer PARTITION|--all-from ADDRESS [--to ADDRESS]',
  summary:
    'move the primary of one partition, or all primaries of a node, to another node. The exit code is 5 if some could not be moved',
  options: ['all-from', 'to'],
  takesOperand: true,
  check(values, operand) {
    transferOf(values, operand);
  },
  async run({ client, values, format, operand }) {
    const requestTransfer = transferOf(values, operand);
    const outcomes = await handOver(client.admin(), requestTransfer, values.durationMs('timeout') ?? WAIT_MS);
    const lines = outcomes.map((one) => ({ ...one }));
    await printResults(format, { document: { partitions: outcomes }, lines, text: handOversText(outcomes) });
    return outcomes.every(({ moved }) => moved) ? ExitCode.ok : ExitCode.noQuorum;
  },
};

function transferOf(values: Values, operand: string): Transfer {
  const [allFrom, to] = [values.text('all-from'), values.text('to')].map((text) => text && toMemberAddress(text));
  if (operand === '' && allFrom !== undefined) return { what: { allFrom }, to };
  if (operand === '' || allFrom !== undefined) {
    const line = 'keyval cluster transfer PARTITION [--to ADDRESS]';
    throw usage(`pass either PARTITION or --all-from ADDRESS; usage: ${line}`);
  }
  if (/^\d{1,5}$/.test(operand)) return { what: { partition: Number(operand) }, to };
  throw usage(`PARTITION must be a partition number from \`keyval cluster partitions\`, got '${operand}'`);
}
