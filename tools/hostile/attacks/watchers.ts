/**
 * Attacks with watch requests: clients that never read, thousands on one range, too many ranges, and garbled frames.
 */
import { connect } from '../../../src/index.ts';
import { POLLS_PER_CONNECTION_MAX } from '../../../src/node/watch/polls.ts';
import type { RoutingTable } from '../../../src/protocol/hello-codec.ts';
import { POLLED_SECTIONS, PollStatus, SECTION_HEAD, SECTION_STATUS } from '../../../src/protocol/poll-codec.ts';
import { firstPoll, frame, poll } from '../../../test/helpers/bodies.ts';
import { partitionOfKey } from '../../chaos/watch.ts';
import { type Attack, type AttackContext, keysOf, partitionsOf, patience, untilOver } from '../attack.ts';
import { codeIn, describeReply, Wire } from '../wire.ts';

const CONNECTIONS = 8;
const WRITES_PER_SECOND = 50;
const LIMITS = ['KV_OVERLOADED', 'KV_OUT_OF_MEMORY'];
const RANGES_MAX = 1000;
/** The attack opens up to this many watches on keys of the maximum length, which is more than one partition accepts. */
const LONG_RANGES = 520;
/** Attacks that watch many ranges use only this many partitions, because a node retains each watch for minutes. */
const PARTITIONS = 4;
const NOTHING = Buffer.alloc(0);

/** Starts a watch on `key`, and returns the body of a long-poll request (POLL) for the key's later changes. */
async function pollFromNow(wire: Wire, table: RoutingTable, key: string): Promise<Buffer> {
  const partition = partitionOfKey(key, table.partitions);
  const untilMs = performance.now() + patience.hangMs;
  for (;;) {
    const reply = await wire.request('POLL', 1, poll({ range: key, flags: 4, positions: [[partition, 0n]] }));
    if (reply?.opcode !== 'PLLD' || performance.now() > untilMs)
      throw new Error(`POLL received ${describeReply(reply)}`);
    if (reply.body[POLLED_SECTIONS + SECTION_STATUS] !== PollStatus.ok) continue;
    const head = reply.body.readBigUInt64BE(POLLED_SECTIONS + SECTION_HEAD);
    return poll({ range: key, flags: 1, cluster: reply.body.readUInt32BE(0), positions: [[partition, head]] });
  }
}

/** Returns an attack in which many requests watch one key. A well-behaved watcher must still receive every write. */
function crowdAttack(name: string, does: string, valueBytes: number, reads: boolean): Attack {
  const run = async ({ nodes, requests, seconds, tally }: AttackContext): Promise<void> => {
    const [address = ''] = nodes;
    const { wire: honest, welcome } = await Wire.login(address);
    const [key] = keysOf(welcome.table, 1, `${name} `) as [string];
    await using client = await connect(address, { timeoutMs: patience.hangMs });
    const body = await pollFromNow(honest, welcome.table, key);
    const count = Math.min(POLLS_PER_CONNECTION_MAX, Math.ceil(requests / CONNECTIONS));
    const polls = Buffer.concat(Array.from({ length: count }, (_, index) => frame('POLL', index + 1, body)));
    const wires: Wire[] = [];
    for (let index = 0; index < CONNECTIONS; index += 1) {
      const { wire } = await Wire.login(address, {}, reads ? {} : { readAheadBytes: 1 });
      wires.push(wire);
      wire.send(polls);
      if ((await wire.request('PING', count + 1, NOTHING, patience.hangMs)) === null) tally.hung('polls are not read');
      tally.attempts += count;
      wire.onFrame = ({ messageId }): void => {
        tally.answered += 1;
        wire.send(frame('POLL', messageId, body));
      };
      if (!reads) wire.socket.pause();
    }
    await untilOver(seconds, { atATime: 1, perSecond: WRITES_PER_SECOND }, async () => {
      const reply = honest.request('POLL', 2, await pollFromNow(honest, welcome.table, key), patience.hangMs);
      await client.put(key, 'w'.repeat(valueBytes));
      const length = (await reply)?.body.length ?? 0;
      tally.expect(length > POLLED_SECTIONS + valueBytes, 'a well-behaved watcher did not receive a write');
    });
    for (const wire of [...wires, honest]) wire.reset();
    await client.delete(key);
  };
  return { name, does: `sends thousands of polls for one key on ${CONNECTIONS} connections, ${does}`, run };
}

const manyRanges: Attack = {
  name: 'watch-ranges',
  does: 'sends bursts of polls for distinct prefixes of 200 lengths, and then for long prefixes until one is rejected',
  async run({ nodes, requests, seconds, tally }) {
    const { wire, welcome } = await Wire.login(nodes[0] as string);
    const partitions = partitionsOf(welcome.table).slice(0, PARTITIONS);
    const count = Math.min(RANGES_MAX, requests);
    wire.onFrame = (reply): void => {
      tally[reply.opcode === 'FAIL' ? 'refused' : 'answered'] += 1;
      tally.expect(['PLLD', ...LIMITS].includes(codeIn(reply)), `a poll received ${describeReply(reply)}`);
    };
    await untilOver(seconds, { atATime: 1, perSecond: 20 }, async (burst) => {
      const expected = wire.frames + count;
      const prefixOf = (index: number): string => `range ${burst} ${index} `.padEnd(20 + (index % 200));
      const polls = Array.from({ length: count }, (_, id) =>
        frame('POLL', id + 1, firstPoll(prefixOf(id), partitions)),
      );
      tally.attempts += count;
      wire.send(Buffer.concat(polls));
      if (!(await wire.untilFrames(expected, patience.hangMs))) tally.hung('a burst of polls is not answered');
    });
    for (let index = 0; index < LONG_RANGES && tally.refused === 0; index += 1) {
      const expected = wire.frames + 1;
      tally.attempts += 1;
      wire.send(frame('POLL', 1, firstPoll(`long ${index}`.padEnd(65_535), partitions.slice(0, 1))));
      if (!(await wire.untilFrames(expected, patience.hangMs))) tally.hung('a poll is not answered');
    }
    tally.expect(tally.refused > 0, 'no limit on feeds was enforced');
    wire.destroy();
  },
};

const garbled: Attack = {
  name: 'watch-garbled',
  does: 'sends corrupted polls with reused message IDs, and cancels arbitrary polls',
  async run({ nodes, random, seconds, tally }) {
    const { wire, welcome } = await Wire.login(nodes[0] as string);
    const [key] = keysOf(welcome.table, 1, 'garbled ') as [string];
    const valid = [await pollFromNow(wire, welcome.table, key), firstPoll(key, partitionsOf(welcome.table).slice(-2))];
    await untilOver(seconds, { atATime: 1, perSecond: 50 }, async () => {
      for (let id = 1; id <= 100; id += 1) {
        const body = Buffer.from(valid[id % valid.length] as Buffer);
        body[random.below(body.length)] = random.below(256);
        const length = random.below(4) === 0 ? random.below(body.length) : body.length;
        wire.send(frame(random.below(8) === 0 ? 'UNPL' : 'POLL', 1 + random.below(50), body.subarray(0, length)));
        tally.attempts += 1;
      }
      if ((await wire.request('PING', 100, NOTHING, patience.hangMs)) === null) tally.hung('PING is not answered');
    });
    for (const [kind, count] of wire.kinds) {
      if (kind === 'WLCM' || kind === 'PONG') continue;
      tally[kind === 'PLLD' ? 'answered' : 'refused'] += count;
      tally.expect(['PLLD', 'KV_BAD_REQUEST', 'KV_DEADLINE', ...LIMITS].includes(kind), `a poll received ${kind}`);
    }
    wire.destroy();
  },
};

export const watchers: readonly Attack[] = [
  crowdAttack('watch-never-read', 'writes 64 KiB values to it, and reads no replies', 65_536, false),
  crowdAttack('watch-crowd', 'and repeats each from its old position after every reply', 100, true),
  garbled,
  manyRanges,
];
