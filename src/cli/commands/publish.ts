/** `keyval publish CHANNEL MESSAGE` sends a message to the current subscribers of a channel. */
import type { Command } from '../shared/command.ts';
import { withClient } from '../shared/connection.ts';
import { fenceOf, fenceOptions, lockKeyOption } from '../shared/fence.ts';
import { channelOf, channelOptions, keyField, valueBytes } from '../shared/key.ts';
import { printResult, revisionText } from '../shared/output.ts';

export const publish: Command = {
  name: 'publish',
  operands: ['CHANNEL', 'MESSAGE'],
  summary: 'send a message to the subscribers of a channel',
  details:
    'MESSAGE is sent byte for byte and may have up to 1 MiB. Pass - to read it from standard input. Prints the revision of the message once it is replicated, whether or not the channel has subscribers. The exit code is 6 if the --fence token is no longer valid.',
  options: { ...channelOptions, ...fenceOptions, 'lock-key': lockKeyOption('CHANNEL') },
  examples: [
    ['keyval publish deploys started', 'send text'],
    [`keyval publish orders/7 '{"state":"paid"}'`, 'send a message to subscribers that use the JSON codec'],
  ],
  async run({ operands: [operand = '', text = ''], values, format }) {
    const channel = channelOf(operand, values);
    const options = fenceOf(channel, values);
    const message = await valueBytes(text);
    const revision = await withClient(values, (client) => client.publish(channel, message, options));
    await printResult(format, { ...keyField(channel, 'channel'), revision: `${revision}` }, revisionText(revision));
  },
};
