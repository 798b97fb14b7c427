/**
 * Attacks that try to exhaust a node's resources with large numbers of connections, logins, unfinished uploads,
 * sessions or packets.
 */
import { attach, frame, getk, keep, u32, upload } from '../../../test/helpers/bodies.ts';
import { type Attack, onEach, patience, pause, sourceAddress, untilOver } from '../attack.ts';
import { exchange } from '../exchange.ts';
import { newSession, partitionsOf } from '../place.ts';
import { codeIn, told, Wire } from '../wire.ts';
import { silentStranger } from './garbage.ts';

const NOTHING = Buffer.alloc(0);
const PIECE = Buffer.alloc(64 * 1024, 0x73);
const VALUE_BYTES = 64 * 1024 * 1024;
const OVERLOAD = ['KV_OVERLOADED', 'KV_OUT_OF_MEMORY'];

function numbers(count: number): number[] {
  return Array.from({ length: count }, (_, index) => index);
}

const CONNECTS_PER_MS = 1.5;

const heldConnections = (name: string, end: 'FIN' | 'RST'): Attack => ({
  name,
  does: `thousands of clients logged in and held open, some of them active; all leave at once by ${end}`,
  async run({ connections, nodes, seconds, tally }) {
    const wires: Wire[] = [];
    const startMs = performance.now();
    await onEach(numbers(connections), 16, async (number) => {
      await pause(startMs + number / CONNECTS_PER_MS - performance.now());
      tally.attempts += 1;
      try {
        wires.push((await Wire.login(nodes[0] as string, {}, { from: sourceAddress(number) })).wire);
        tally.answered += 1;
      } catch (error) {
        // The node's own limit, which the honest clients have a part of, is an answer like any other.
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
  does: 'connect, log in, ask once, leave: 400 times a second, every other time by RST',
  async run({ nodes, seconds, tally }) {
    await untilOver(seconds, { atATime: 16, perSecond: 400 }, async (number) => {
      tally.attempts += 1;
      const { wire } = await Wire.login(nodes[0] as string, {}, { from: sourceAddress(number) });
      const heard = await wire.request('GETK', 1, getk('churn'), patience.hangMs);
      // A key of another node is forwarded: any answer will do.
      // A node that slept past its leases closes the connections whose answers were already under way (R12).
      if (heard === null && wire.closed) tally.dropped += 1;
      else if (heard === null) tally.hung('no answer to a lone request');
      else tally.answered += 1;
      if (number % 2 === 0) wire.reset();
      else wire.destroy();
    });
  },
};

const manyStrangers: Attack = {
  name: 'many-strangers',
  does: '3,000 silent connections, while a client logs in again and again: it gets in',
  async run(context) {
    const { tally, nodes } = context;
    const strangers = onEach(numbers(3000), 3000, async (number) => {
      await pause(number);
      await exchange(context, silentStranger());
    });
    await untilOver(3, { atATime: 1, perSecond: 20 }, async () => {
      tally.attempts += 1;
      const { wire } = await Wire.login(nodes[0] as string);
      tally.answered += 1;
      wire.destroy();
    });
    await strangers;
  },
};

const uploadedUnnamed: Attack = {
  name: 'uploaded-unnamed',
  does: '200 clients announce 4 values of 64 MiB each, begin them, and never name them',
  async run({ nodes, seconds, tally }) {
    const wires: Wire[] = [];
    await onEach(numbers(200), 8, async () => {
      const { wire } = await Wire.login(nodes[0] as string);
      wires.push(wire);
      for (const number of [1, 2, 3, 4]) wire.send(frame('STGE', number, upload(number, VALUE_BYTES, 0, PIECE)));
      tally.attempts += 5;
      const tooMany = await wire.request('STGE', 9, upload(5, VALUE_BYTES, 0, PIECE), patience.hangMs);
      tally.expect(OVERLOAD.includes(codeIn(tooMany)), `one upload more: ${told(tooMany)}`);
      if (tooMany !== null) tally.refused += 1;
    });
    await pause(seconds * 1000);
    for (const wire of wires) wire.destroy();
  },
};

const endlessBodies: Attack = {
  name: 'endless-bodies',
  does: '50 clients announce the largest frame or value and send 64 KiB of it a second',
  async run({ nodes, seconds, tally }) {
    const logins = await Promise.all(numbers(50).map(() => Wire.login(nodes[0] as string)));
    tally.attempts += logins.length;
    const head = Buffer.concat([u32(2 ** 24 - 1), Buffer.from('PUTK'), u32(1)]);
    await onEach(logins.entries(), logins.length, async ([index, { wire }]) => {
      // One announces a frame, the next a value in pieces.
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
    tally.expect(pong?.opcode === 'PONG', `${told(pong)} instead of PONG afterwards`);
    wire.destroy();
  },
};

const SESSIONS_AT_ONCE = 1000;
/** The longest there is: whoever wants to do harm asks for it. */
const LEASE_MS = 60_000;

const manySessions: Attack = {
  name: 'many-sessions',
  does: 'sessions with the longest lease, 20,000 a second: bounded',
  async run({ nodes, seconds, tally, random }) {
    const { wire, welcome } = await Wire.login(nodes[0] as string);
    const own = partitionsOf(welcome.table);
    const sessions: { readonly partition: number; readonly session: Buffer }[] = [];
    const accepted: number[] = [];
    wire.onFrame = (heard): void => {
      if (heard.opcode === 'DONE') accepted.push(heard.messageId);
      else tally.refused += 1;
      tally.expect(['DONE', ...OVERLOAD].includes(codeIn(heard)), `ATCH: ${told(heard)}`);
    };
    await untilOver(seconds, { atATime: 1, perSecond: 20 }, async () => {
      const frames = numbers(SESSIONS_AT_ONCE).map(() => {
        const one = { partition: own[sessions.length % own.length] as number, session: newSession(random) };
        return frame('ATCH', sessions.push(one) - 1, attach({ ...one, leaseMs: LEASE_MS }));
      });
      tally.attempts += frames.length;
      wire.send(Buffer.concat(frames));
      await wire.untilFrames(wire.frames + frames.length, patience.hangMs);
    });
    tally.answered += accepted.length;
    tally.notes.push(`${accepted.length} sessions at once`);
    // What follows is measured without them.
    wire.onFrame = (): void => undefined;
    const farewells = accepted.map((index) => {
      const { partition, session } = sessions[index] as (typeof sessions)[number];
      return frame('CLOS', 1, keep(session, [partition]));
    });
    const before = wire.frames;
    wire.send(Buffer.concat(farewells));
    await wire.untilFrames(before + farewells.length, patience.hangMs);
    wire.destroy();
  },
};

const tinyPackets: Attack = {
  name: 'tiny-packets',
  does: 'one frame a packet, then one byte a packet, as fast as a bounded rate',
  async run({ nodes, seconds, tally }) {
    const { wire } = await Wire.login(nodes[0] as string);
    wire.onFrame = (): void => {
      tally.answered += 1;
    };
    const request = frame('GETK', 1, getk('tiny'));
    const startMs = performance.now();
    for (let ms = 0; ms < seconds * 1000; ms = performance.now() - startMs) {
      const isWhole = ms < seconds * 500;
      for (const _ of isWhole ? numbers(8) : [0]) {
        tally.attempts += 1;
        if (isWhole) wire.send(request);
        else for (const at of request.keys()) wire.send(request.subarray(at, at + 1));
      }
      await pause(1);
    }
    const isAnswered = (): boolean => tally.answered >= tally.attempts || wire.closed;
    if (!(await wire.until(isAnswered, patience.hangMs)))
      tally.hung(`${tally.attempts - tally.answered} tiny requests are not answered`);
    tally.expect(!wire.closed, `dropped: ${told(wire.failure)}`);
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
  manySessions,
  tinyPackets,
];
