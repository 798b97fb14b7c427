/**
 * Attacks on a node's gossip protocol by unauthenticated senders, over UDP and TCP. The node must not reply to them,
 * and legitimate gossip writes must still propagate.
 */

import { createSocket } from 'node:dgram';
import { parseAddress } from '../../../src/base/address.ts';
import type { Address } from '../../../src/base/ports.ts';
import type { Prng } from '../../../src/base/prng.ts';
import { DATAGRAM_BYTES_MAX, GOSSIP_FIRST_BYTE } from '../../../src/gossip/core/limits.ts';
import { GREETING_BYTES, Kind } from '../../../src/gossip/core/wire/handshake.ts';
import { connect } from '../../../src/index.ts';
import { runLoops } from '../../load.ts';
import { poll } from '../../until.ts';
import { type Attack, type AttackContext, patience, pause, randomBytes, untilOver } from '../attack.ts';
import { Wire } from '../wire.ts';

const LENGTHS = [1, 2, 29, GREETING_BYTES - 1, GREETING_BYTES, GREETING_BYTES, DATAGRAM_BYTES_MAX, 60_000];
const KINDS = Object.values(Kind);
const HEADER_BYTES = 29;
/** The longest time that a gossip member waits for the first message on a new TCP connection. */
const SILENCE_MS = 10_000;

/** Returns a forged message. Half have a plausible header, so that the node must compute a hash to reject them. */
function forged(random: Prng): Buffer {
  const length = LENGTHS[random.below(LENGTHS.length)] as number;
  const start = randomBytes(random, GREETING_BYTES);
  if (random.below(2) === 0) start.fill(1, 0, HEADER_BYTES);
  start.set([GOSSIP_FIRST_BYTE, KINDS[random.below(KINDS.length)] as number]);
  return Buffer.alloc(length, start);
}

async function mustAllTakeWrite({ nodes, tally }: AttackContext): Promise<void> {
  await using kv = await connect(nodes, { connectTimeoutMs: patience.hangMs, timeoutMs: patience.hangMs });
  // Wait until gossip reports all nodes as alive. The write below needs an acknowledgement from every node, and fails
  // immediately if one is considered dead.
  const living = async (): Promise<number> => (await kv.vine.members()).filter(({ state }) => state === 'alive').length;
  await poll(living, (count) => count >= nodes.length, { timeoutMs: patience.hangMs, intervalMs: 100 });
  const all = { n: nodes.length, w: nodes.length, timeoutMs: patience.hangMs };
  await kv.vine.set('hostile', tally.attempts, all);
}

const datagrams: Attack = {
  name: 'gossip-datagrams',
  does: 'sends 10,000 forged gossip greetings and messages per second over UDP',
  async run(context) {
    const { nodes, seconds, random, tally } = context;
    const { host, port } = parseAddress(nodes[0] as string) as Address;
    await using socket = createSocket('udp4').bind(0, host);
    socket.on('message', () => tally.failed('a forged datagram was answered'));
    await untilOver(seconds, { atATime: 1, perSecond: 200 }, async () => {
      for (let count = 0; count < 50; count += 1) socket.send(forged(random), port, host);
      tally.attempts += 50;
      tally.dropped += 50;
    });
    await mustAllTakeWrite(context);
  },
};

const connections: Attack = {
  name: 'gossip-connections',
  does: 'opens 2,000 connections that send a forged or incomplete gossip greeting and then wait',
  async run(context) {
    const { nodes, random, tally } = context;
    await runLoops({ loops: 2000, count: 2000 }, async (number) => {
      await pause(number);
      const wire = await Wire.connect(nodes[0] as string);
      tally.attempts += 1;
      wire.send(forged(random));
      if (await wire.untilClosed(SILENCE_MS + patience.lateMs)) tally.dropped += 1;
      else tally.hung('a connection without a greeting stays open');
      tally.expect(wire.socket.bytesRead === 0, 'a forged greeting was answered');
      wire.destroy();
    });
    await mustAllTakeWrite(context);
  },
};

export const gossipAttacks: readonly Attack[] = [datagrams, connections];
