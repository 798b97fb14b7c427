/** `keyval ttl KEY` prints the remaining TTL of a key. */
import type { Command } from '../shared/command.ts';
import { withClient } from '../shared/connection.ts';
import { keyField, keyNotFound, keyOf, keyOptions } from '../shared/key.ts';
import { printResult } from '../shared/output.ts';
import { durationText } from '../shared/table.ts';
import { NEVER } from '../shared/ttl.ts';

export const ttl: Command = {
  name: 'ttl',
  operands: ['KEY'],
  summary: 'print the remaining time to live (TTL) of a key',
  details:
    'A pipe or a file receives milliseconds with their unit, such as 59987ms, or "never" if the key does not expire. keyval expire accepts both. The exit code is 3 if the key does not exist.',
  options: keyOptions,
  examples: [
    ['keyval ttl seat-7', 'show when a key expires'],
    ['keyval ttl seat-7 --output json', 'print ttlMs as a number, or null if the key does not expire'],
  ],
  async run({ operands: [operand = ''], values, format }) {
    const key = keyOf(operand, values);
    const entry = await withClient(values, (client) => client.outline(key));
    if (entry === null) throw keyNotFound([operand]);
    await printResult(format, { ...keyField(key), ttlMs: entry.ttlMs }, textOf(entry.ttlMs));
  },
};

/** Formats a TTL as a rounded phrase on a terminal, and as an exact duration for scripts. */
function textOf(ttlMs: number | null): string {
  if (!process.stdout.isTTY) return ttlMs === null ? NEVER : `${ttlMs}ms`;
  if (ttlMs === null) return 'never expires';
  return `expires in ${ttlMs < 1000 ? `${ttlMs}ms` : durationText(ttlMs)}`;
}
