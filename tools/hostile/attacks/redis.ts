/** Attacks through the Redis protocol: malformed frames, and floods of commands that are expensive to serve. */
import { encodeCommand, RespClient } from '../../resp-client.ts';
import { type Attack, patience, type Tally, untilOver } from '../attack.ts';

const MALFORMED = [
  '*1\r\n'.repeat(1000),
  '*-1\r\n',
  '*999999999\r\n',
  '*1\r\n$9999999999\r\n',
  'ECHO "a\r\nPING\r\n',
  `ECHO ${' '.repeat(30_000)}"${'\\"'.repeat(15_000)}\n`,
  'a'.repeat(70_000),
  'PING \0\n',
  'del /k HTTP/1.1\r\n\r\nPING\r\n',
];
const EXPENSIVE = [
  ['COMMAND'],
  ['X'],
  ['INCRBYFLOAT', 'hostile-redis', '1e-4900'],
  ['CONFIG', 'GET', '[^a]'.repeat(64)],
];

/** Sends bytes, ends the connection, and returns the replies that arrive until the node closes it. */
async function exchange(node: string, bytes: string, tally: Tally): Promise<readonly string[]> {
  using client = await RespClient.connect(node);
  tally.attempts += 1;
  client.socket.setTimeout(patience.hangMs, () => {
    tally.hung(JSON.stringify(bytes.slice(0, 40)));
    client.socket.destroy();
  });
  client.socket.end(bytes, 'latin1');
  await client.closed;
  return client.unread;
}

const malformed: Attack = {
  name: 'redis-malformed',
  does: 'sends nested arrays, invalid and huge lengths and invalid inline commands; each must get a protocol error',
  run: ({ nodes: [node = ''], seconds, tally }) =>
    untilOver(seconds, { atATime: 4, perSecond: 200 }, async (number) => {
      const replies = await exchange(node, MALFORMED[number % MALFORMED.length] as string, tally);
      tally.expect(
        /^-ERR Protocol error.*\r\n$/.test(replies.join('')),
        `a malformed frame got the replies ${replies}`,
      );
      tally.refused += 1;
    }),
};

const expensive: Attack = {
  name: 'redis-expensive',
  does: 'sends packets of 1,000 short commands that are expensive to serve; each must get a reply',
  run: ({ nodes: [node = ''], seconds, tally }) =>
    untilOver(seconds, { atATime: 1, perSecond: 10 }, async (number) => {
      const args = EXPENSIVE[number % EXPENSIVE.length] as string[];
      const { length } = await exchange(node, encodeCommand(args).repeat(1000), tally);
      tally.expect(length === 1000, `1000 ${args[0]} commands got ${length} replies`);
      tally.answered += 1;
    }),
};

export const redisAttacks: readonly Attack[] = [malformed, expensive];
