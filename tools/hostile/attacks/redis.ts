/** Attacks through the Redis protocol: malformed frames, and floods of commands that are expensive to serve. */
import { headerOf } from '../../../src/base/packed.ts';
import { connect } from '../../../src/index.ts';
import { encodeCommand, RespClient } from '../../resp-client.ts';
import { type Attack, LARGEST_WRITES_P99_MS, patience, type Tally, untilOver } from '../attack.ts';

const MALFORMED = [
  '*1\r\n'.repeat(1000),
  '*-1\r\n',
  '*9999999999\r\n',
  '*1\r\n$9999999999\r\n',
  'ECHO "a\r\nPING\r\n',
  `ECHO ${' '.repeat(30_000)}"${'\\"'.repeat(15_000)}\n`,
  'a'.repeat(70_000),
  'PING \0\n',
  'del /k HTTP/1.1\r\n\r\nPING\r\n',
];
/** The invalid elements of packed lists. */
const FORGED = ['', '\x05ab', '\xff\xff\xff\xff\x7f', '\x81\x00a'];
const EXPENSIVE = [
  ['COMMAND'],
  ['X'],
  ['INFO'],
  ['CLIENT', 'LIST'],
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

const inline: Attack = {
  name: 'redis-inline',
  does: 'sends floods of blank lines and the longest inline commands; each command must get a reply',
  run: ({ nodes: [node = ''], seconds, tally }) =>
    untilOver(seconds, { atATime: 2, perSecond: 20 }, async () => {
      const lines = `${' \n'.repeat(50_000)}ECHO${' a'.repeat(32_000)}\nECHO "${'\\x41'.repeat(16_000)}"\n`;
      const replies = (await exchange(node, lines, tally)).join('');
      tally.expect(
        /^-ERR wrong number.*\r\n\$16000\r\nA{16000}\r\n$/.test(replies),
        `long lines got ${replies.slice(0, 100)}`,
      );
      tally.answered += 1;
    }),
};

const collections: Attack = {
  name: 'redis-collections',
  does: 'edits a list of almost 1 MiB, overfills it and uses forged ones; a rejected command must change nothing',
  async run({ nodes: [node = ''], seconds, tally }) {
    const [full, forged] = ['hostile-full', 'hostile-forged'];
    const send = async (...commands: string[][]): Promise<string> =>
      (await exchange(node, commands.map(encodeCommand).join(''), tally)).map((reply) => reply.split(/\s/)[0]).join();
    await using native = await connect(node, {
      codec: 'buffer',
      timeoutMs: patience.hangMs,
      connectTimeoutMs: patience.hangMs,
    });
    await send(['RPUSH', full, ...Array(20_000).fill('x'.repeat(50))]);
    await untilOver(seconds, { atATime: 1, perSecond: 50 }, async (number) => {
      await native.put(forged, Buffer.from(headerOf('list') + FORGED[number % FORGED.length], 'latin1'));
      const replies = await send(
        ['LPUSH', full, 'a'],
        ['RPUSH', full, 'a', 'b'.repeat(50_000)],
        ['SADD', full, 'a'],
        ['LTRIM', full, '1', '-1'],
        ['LLEN', full],
        ['LPOP', forged],
      );
      tally.expect(replies === ':20001,-TOOLARGE,-WRONGTYPE,+OK,:20000,-ERR', `the edits got ${replies}`);
      tally.answered += 1;
    });
    await send(['DEL', full, forged]);
  },
};

const BLOCK_KEYS = 10_000;

const largestBlocks: Attack = {
  name: 'redis-largest-blocks',
  does: 'sends blocks that write 10,000 keys and almost 7 MiB back to back on 4 connections; each must commit',
  honestP99Ms: LARGEST_WRITES_P99_MS,
  async run({ nodes: [node = ''], seconds, tally }) {
    const keys = Array.from({ length: BLOCK_KEYS }, (_, index) => `{hostile-block}${index}`.padEnd(100, 'k'));
    const sets = keys.map((key) => ['SET', key, 'v'.repeat(480), 'PX', '5000']);
    // A watched block is never split.
    const block = [['WATCH', '{hostile-block}'], ['MULTI'], ...sets, ['EXEC']].map(encodeCommand).join('');
    await untilOver(seconds, { atATime: 4, perSecond: 100 }, async () => {
      const reply = (await exchange(node, block, tally)).at(-1) ?? '';
      tally.expect(reply === `*${BLOCK_KEYS}\r\n${'+OK\r\n'.repeat(BLOCK_KEYS)}`, `EXEC got ${reply.slice(0, 150)}`);
      tally.answered += 1;
    });
  },
};

export const redisAttacks: readonly Attack[] = [malformed, expensive, inline, collections, largestBlocks];
