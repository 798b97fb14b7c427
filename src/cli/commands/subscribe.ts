/** `keyval subscribe` prints the messages of a channel, or of all channels with a prefix. */
import type { SubscribeOptions, Subscription, SubscriptionUpdate } from '../../client/watch/subscription.ts';
import type { Command } from '../shared/command.ts';
import { valueOption } from '../shared/command-line.ts';
import { followUntilSignal } from '../shared/follow.ts';
import { channelOf, channelOptions, prefixInsteadOf } from '../shared/key.ts';
import { bytesField, type Document, documentText, type Format, oneLine } from '../shared/output.ts';
import { print } from '../shared/streams.ts';

type Update = SubscriptionUpdate<Uint8Array>;

export const subscribe: Command = {
  name: 'subscribe',
  operands: ['CHANNEL'],
  optionalOperands: 1,
  summary: 'print the messages of a channel, or of the channels with a prefix',
  details: [
    'Prints one line per update, with tabs between the fields. The first line is "live": the command receives every message that is published after it. Each message is printed as "message CHANNEL VALUE", escaped as in keyval scan.',
    '"gap REASON" means that messages may be missing, and "stale" that a partition is unavailable until the next "live".',
    '--output ndjson prints one object per update, with a cursor for --after. The command runs until it is interrupted, unless you pass --exit-after.',
  ].join('\n\n'),
  options: {
    ...channelOptions,
    prefix: valueOption(
      "receive all channels that start with this prefix, instead of CHANNEL; '' matches every channel",
    ),
    after: valueOption('resume after the update with this cursor, from --output ndjson'),
    'exit-after': valueOption('exit after this many messages'),
  },
  examples: [
    ['keyval subscribe deploys', 'follow one channel'],
    ['keyval subscribe --prefix orders/ --output ndjson', 'follow many channels, with one JSON object per update'],
    ['keyval subscribe deploys --exit-after 1', 'wait for the next message'],
  ],
  run({ operands: [operand], values, format }) {
    values.rejectRepeated('prefix', 'subscribe to a common prefix, or run one command for each');
    const prefix = prefixInsteadOf('subscribe', 'CHANNEL', operand, values);
    const range: SubscribeOptions = prefix === null ? { channel: channelOf(operand as string, values) } : { prefix };
    const messagesMax = values.integerInRange('exit-after', 1) ?? Number.POSITIVE_INFINITY;
    return followUntilSignal(values, async (client, signal) => {
      await using subscription = await client.subscribe({ ...range, after: values.text('after'), signal });
      await printUpdates(subscription, format, messagesMax);
    });
  },
};

/** Prints each update before it requests the next, so that a slow reader does not make the process buffer messages. */
async function printUpdates(
  subscription: Subscription<Uint8Array>,
  format: Format,
  messagesMax: number,
): Promise<void> {
  const printUpdate = (update: Update): Promise<void> =>
    print(`${format === 'table' ? lineOf(update) : documentText(format, documentOf(update))}\n`);
  await printUpdate({ type: 'live', cursor: subscription.cursor });
  let messages = 0;
  for await (const update of subscription) {
    await printUpdate(update);
    if (update.type === 'message') messages += 1;
    if (messages === messagesMax) return;
  }
}

function lineOf(update: Update): string {
  if (update.type === 'message') return `message\t${oneLine(update.channelBytes)}\t${oneLine(update.value)}`;
  return update.type === 'gap' ? `gap\t${update.reason}` : update.type;
}

function documentOf(update: Update): Document {
  if (update.type !== 'message') return update;
  const { type, channelBytes, value, revision, cursor } = update;
  return {
    type,
    ...bytesField('channel', channelBytes),
    ...bytesField('value', value),
    revision: `${revision}`,
    cursor,
  };
}
