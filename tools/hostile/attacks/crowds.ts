/**
 * Attacks that try to exhaust a node's resources with large numbers of connections, logins, unfinished uploads,
 * sessions or packets.
 */

import { CLIENT_FRAME_LENGTH_MAX } from '../../../src/protocol/limits.ts';
import { attach, frame, getk, keep, u32, upload } from '../../../test/helpers/bodies.ts';
import { forEachItem, runLoops } from '../../load.ts';
import { type Attack, newSession, partitionsOf, patience, pause, sourceAddress, untilOver } from '../attack.ts';
import { codeIn, describeReply, Wire } from '../wire.ts';

const NOTHING = Buffer.alloc(0);
const PIECE = Buffer.alloc(64 * 1024, 0x73);
const VALUE_BYTES = 64 * 1024 * 1024;
const OVERLOAD = ['KV_OVERLOADED', 'KV_OUT_OF_MEMORY'];

const CONNECTS_PER_MS = 1.5;

const heldConnections = (name: string, end: 'FIN' | 'RST'): Attack => ({
  name,
  does: `holds thousands of logged-in connections open, pings on some, and then ends all of them with ${end}`,
  async run({ connections, nodes, seconds, tally }) {
    const wires: Wire[] = [];
    const startMs = performance.now();
    await runLoops({ loops: 16, count: connections }, async (number) => {
      await pause(startMs + number / CONNECTS_PER_MS - performance.now());
      tally.attempts += 1;
      try {
        wires.push((await Wire.login(nodes[0] as string, {}, { from: sourceAddress(number) })).wire);
        tally.answered += 1;
      } catch (error) {
        // A rejection at the node's connection limit is valid. The well-behaved clients count towards that limit too.
        if (!(error as Error).message.includes('KV_OVERLOADED')) throw error;
        tally.refused += 1;
      }
    });
    tally.notes.push(`${wires.length} held, ${tally.refused} refused`);
    tally.expect(tally.refused < 100, `${tally.refused} of ${connections} clients were refused`);
    await untilOver(seconds, { atATime: 4, perSecond: 200 }, async (number) => {
      const wire = wires[(number * 7919) % wires.length] as Wire;
      const pong = await wire.request('PING', number + 1, NOTHING, patience.hangMs);
      if (pong === null) tally.hung('one of many clients is not answered');
    });
    const lost = wires.filter(({ closed }) => closed).length;
    tally.expect(lost === 0, `${lost} of ${wires.length} clients were dropped`);
    for (const wire of wires) {
      if (end === 'RST') wire.reset();
      else wire.destroy();
    }
  },
});

const churn: Attack = {
  name: 'connect-churn',
  does: 'connects, logs in, sends one get and disconnects, 400 times per second and half of the time with a reset',
  async run({ nodes, seconds, tally }) {
    await untilOver(seconds, { atATime: 16, perSecond: 400 }, async (number) => {
      tally.attempts += 1;
      const { wire } = await Wire.login(nodes[0] as string, {}, { from: sourceAddress(number) });
      const reply = await wire.request('GETK', 1, getk('churn'), patience.hangMs);
      // Any reply, even an error, counts as success, because the request may be forwarded to another node. A closed
      // connection is acceptable too: a node that stalls until its read leases expire may close connections with
      // pending replies (rule R12 in docs/internals/replication.md).
      if (reply === null && wire.closed) tally.dropped += 1;
      else if (reply === null) tally.hung('no answer to a lone request');
      else tally.answered += 1;
      if (number % 2 === 0) wire.reset();
      else wire.destroy();
    });
  },
};

const manyStrangers: Attack = {
  name: 'many-strangers',
  does: 'opens 3,000 connections that send nothing; another client must still be able to log in',
  async run({ tally, nodes }) {
    const silent: Wire[] = [];
    const strangers = runLoops({ loops: 3000, count: 3000 }, async (number) => {
      await pause(number);
      silent.push(await Wire.connect(nodes[0] as string));
    });
    await untilOver(3, { atATime: 1, perSecond: 20 }, async () => {
      tally.attempts += 1;
      const { wire } = await Wire.login(nodes[0] as string);
      tally.answered += 1;
      wire.destroy();
    });
    await strangers;
    tally.notes.push(`${silent.filter(({ closed }) => !closed).length} held`);
    for (const wire of silent) wire.destroy();
  },
};

const uploadedUnnamed: Attack = {
  name: 'uploaded-unnamed',
  does: 'starts four uploads of 64 MiB on each of 200 connections, and never finishes them',
  async run({ nodes, seconds, tally }) {
    const wires: Wire[] = [];
    await runLoops({ loops: 8, count: 200 }, async () => {
      const { wire } = await Wire.login(nodes[0] as string);
      wires.push(wire);
      for (const number of [1, 2, 3, 4]) wire.send(frame('STGE', number, upload(number, VALUE_BYTES, 0, PIECE)));
      tally.attempts += 5;
      const tooMany = await wire.request('STGE', 9, upload(5, VALUE_BYTES, 0, PIECE), patience.hangMs);
      tally.expect(OVERLOAD.includes(codeIn(tooMany)), `one upload more: ${describeReply(tooMany)}`);
      if (tooMany !== null) tally.refused += 1;
    });
    await pause(seconds * 1000);
    for (const wire of wires) wire.destroy();
  },
};

const unfinishedTransactions: Attack = {
  name: 'unfinished-transactions',
  does: 'sends all but the last byte of the longest transaction frame on 100 connections',
  async run({ nodes, seconds, tally }) {
    const logins = await Promise.all(Array.from({ length: 100 }, () => Wire.login(nodes[0] as string)));
    const bytes = frame('ATOM', 1, Buffer.alloc(CLIENT_FRAME_LENGTH_MAX - 8)).subarray(0, -1);
    tally.attempts += logins.length;
    for (const { wire } of logins) wire.send(bytes);
    await pause(seconds * 1000);
    tally.notes.push(`${logins.filter(({ wire }) => !wire.closed).length} held`);
    for (const { wire } of logins) wire.destroy();
  },
};

const endlessBodies: Attack = {
  name: 'endless-bodies',
  does: 'announces the largest possible frame or value on 50 connections, and sends only 64 KiB per second',
  async run({ nodes, seconds, tally }) {
    const logins = await Promise.all(Array.from({ length: 50 }, () => Wire.login(nodes[0] as string)));
    tally.attempts += logins.length;
    const head = Buffer.concat([u32(2 ** 24 - 1), Buffer.from('PUTK'), u32(1)]);
    await forEachItem([...logins.entries()], logins.length, async ([index, { wire }]) => {
      // Even-numbered clients announce a single large frame, and the others upload a value in chunks.
      if (index % 2 === 0) wire.send(head);
      for (let sent = 0; sent < Math.max(2, seconds); sent += 1) {
        const piece = frame('STGE', sent + 1, upload(7, VALUE_BYTES, sent * PIECE.length, PIECE));
        wire.send(index % 2 === 0 ? PIECE : piece);
        await pause(1000);
      }
      if (wire.failure !== null) tally.refused += 1;
      if (wire.closed) tally.dropped += 1;
      wire.destroy();
    });
    const { wire } = await Wire.login(nodes[0] as string);
    const pong = await wire.request('PING', 1, NOTHING, patience.hangMs);
    tally.expect(pong?.opcode === 'PONG', `${describeReply(pong)} instead of PONG afterwards`);
    wire.destroy();
  },
};

const SESSIONS_AT_ONCE = 1000;
/** The maximum lease, which makes a session occupy the node for as long as possible. */
const LEASE_MS = 60_000;

const manySessions: Attack = {
  name: 'many-sessions',
  does: 'opens 20,000 sessions per second with the longest lease; the node may reject them only as overloaded',
  async run({ nodes, seconds, tally, random }) {
    const { wire, welcome } = await Wire.login(nodes[0] as string);
    const own = partitionsOf(welcome.table);
    const sessions: { readonly partition: number; readonly session: Buffer }[] = [];
    const accepted: number[] = [];
    wire.onFrame = (reply): void => {
      if (reply.opcode === 'DONE') accepted.push(reply.messageId);
      else tally.refused += 1;
      tally.expect(['DONE', ...OVERLOAD].includes(codeIn(reply)), `ATCH: ${describeReply(reply)}`);
    };
    await untilOver(seconds, { atATime: 1, perSecond: 20 }, async () => {
      const frames = Array.from({ length: SESSIONS_AT_ONCE }, () => {
        const one = { partition: own[sessions.length % own.length] as number, session: newSession(random) };
        return frame('ATCH', sessions.push(one) - 1, attach({ ...one, leaseMs: LEASE_MS }));
      });
      tally.attempts += frames.length;
      wire.send(Buffer.concat(frames));
      await wire.untilFrames(wire.frames + frames.length, patience.hangMs);
    });
    tally.answered += accepted.length;
    tally.notes.push(`${accepted.length} sessions at once`);
    // The sessions are closed, so that they do not affect the measurements of later attacks.
    wire.onFrame = (): void => undefined;
    const closeFrames = accepted.map((index) => {
      const { partition, session } = sessions[index] as (typeof sessions)[number];
      return frame('CLOS', 1, keep(session, [partition]));
    });
    const before = wire.frames;
    wire.send(Buffer.concat(closeFrames));
    await wire.untilFrames(before + closeFrames.length, patience.hangMs);
    wire.destroy();
  },
};

const tinyPackets: Attack = {
  name: 'tiny-packets',
  does: 'sends gets with one frame per packet, and then with one byte per packet; each must receive a reply',
  async run({ nodes, seconds, tally }) {
    const { wire } = await Wire.login(nodes[0] as string);
    wire.onFrame = (): void => {
      tally.answered += 1;
    };
    const request = frame('GETK', 1, getk('tiny'));
    const startMs = performance.now();
    for (let ms = 0; ms < seconds * 1000; ms = performance.now() - startMs) {
      const isUnsplit = ms < seconds * 500;
      for (let left = isUnsplit ? 8 : 1; left > 0; left -= 1) {
        tally.attempts += 1;
        if (isUnsplit) wire.send(request);
        else for (const at of request.keys()) wire.send(request.subarray(at, at + 1));
      }
      await pause(1);
    }
    const isAnswered = (): boolean => tally.answered >= tally.attempts || wire.closed;
    if (!(await wire.until(isAnswered, patience.hangMs)))
      tally.hung(`${tally.attempts - tally.answered} tiny requests are not answered`);
    tally.expect(!wire.closed, `dropped: ${describeReply(wire.failure)}`);
    wire.destroy();
  },
};

export const crowds: readonly Attack[] = [
  heldConnections('held-connections', 'RST'),
  heldConnections('held-and-closed', 'FIN'),
  churn,
  manyStrangers,
  uploadedUnnamed,
  endlessBodies,
  unfinishedTransactions,
  manySessions,
  tinyPackets,
];
