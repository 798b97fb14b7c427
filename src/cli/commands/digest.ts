/** `keyval digest` prints the SHA-256 hash of a value without downloading the value. */
import type { Command } from '../shared/command.ts';
import { withAnyCluster } from '../shared/connection.ts';
import { keyField, keyNotFound, keyOf, keyOptions } from '../shared/key.ts';
import { printResult } from '../shared/output.ts';

export const digest: Command = {
  name: 'digest',
  operands: ['KEY'],
  summary: 'print the SHA-256 hash of a value without downloading it',
  details: 'The node that stores the value computes the hash. The exit code is 3 if the key does not exist.',
  options: keyOptions,
  examples: [
    ['keyval digest film', 'print a hash to compare with the output of sha256sum film.mp4'],
    ['keyval digest film --output json', 'also print the length and the revision'],
  ],
  async run({ operands: [operand = ''], values, format }) {
    const key = keyOf(operand, values);
    const found = await withAnyCluster(values, (client) => client.digest(key));
    if (found === null) throw keyNotFound([operand]);
    const { sha256, length, revision } = found;
    await printResult(format, { ...keyField(key), sha256, bytes: length, revision: `${revision}` }, sha256);
  },
};
