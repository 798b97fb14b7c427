/**
 * Attacks on a node with user accounts: password guessing, requests beyond a user's permissions, and a corrupted users
 * file.
 */

import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { UserEntry } from '../../../src/node/access/users-document.ts';
import * as opcodes from '../../../src/protocol/opcode.ts';
import * as bodies from '../../../test/helpers/bodies.ts';
import { RawHttp } from '../../../test/helpers/http.ts';
import { PASSWORD, userHello, userProof } from '../../../test/helpers/users.ts';
import { runLoops } from '../../load.ts';
import { poll } from '../../until.ts';
import { type Attack, patience, randomBytes, untilOver } from '../attack.ts';
import { codeIn, Wire } from '../wire.ts';

export const TENANT: UserEntry = { name: 'tenant', read: ['own/'], write: ['own/'], lock: ['own/'] };
const GUESSER = '127.0.1.201';
const HONEST = '127.0.1.202';
const HTTP_GUESSER = '127.0.1.203';

/** Logs in as a user. `proof`, if given, is sent instead of the correct response to the node's challenge. */
async function login(
  address: string,
  name: string,
  from: string,
  proof?: Buffer,
): Promise<{ wire: Wire; answer: string }> {
  const wire = await Wire.connect(address, { from });
  const hello = userHello(name);
  const challenge = await wire.request('HELO', 0, hello);
  if (challenge?.opcode !== 'CHAL') return { wire, answer: `${codeIn(challenge)} before the proof` };
  return { wire, answer: codeIn(await wire.request('PROV', 0, proof ?? userProof(hello, challenge.body))) };
}

const guesses: Attack = {
  name: 'password-guesses',
  does: 'sends wrong password proofs for a real user and for unknown users; the real user must still be able to log in',
  isAtGuarded: true,
  async run({ guarded, seconds, random, tally }) {
    let limited = 0;
    const guess = async (number: number): Promise<void> => {
      const name = number % 2 === 0 ? TENANT.name : `nobody${number}`;
      const { wire, answer } = await login(guarded, name, GUESSER, randomBytes(random, 31 + (number % 3)));
      wire.destroy();
      tally.attempts += 1;
      tally.refused += 1;
      if (answer === 'KV_OVERLOADED') limited += 1;
      else tally.expect(answer === 'KV_UNAUTHORIZED', `a guess was answered by ${answer}`);
    };
    await runLoops({ loops: 8, count: 100 }, guess);
    await untilOver(seconds, { atATime: 8, perSecond: 200 }, guess);
    const { wire, answer } = await login(guarded, TENANT.name, HONEST);
    wire.destroy();
    tally.expect(answer === 'WLCM', `the user is locked out: ${answer}`);
    tally.expect(limited > 0, 'guesses are not limited');
    tally.notes.push(`${tally.attempts - limited} guesses were looked at`);
  },
};

/** The opcodes that need no permission, so no rejection is expected: the node accepts any body, or never replies. */
const HARMLESS = ['PING', 'TABL', 'DROP', 'UNPL', 'STGE', 'LOAD'];

const trespass: Attack = {
  name: 'trespass',
  does: 'logs in as a user and sends every opcode with a forbidden key, both complete and truncated at every byte',
  isAtGuarded: true,
  async run({ guarded, tally }) {
    const { wire } = await login(guarded, TENANT.name, HONEST);
    const key = 'other/key';
    const intact = [
      bodies.getk(key),
      bodies.range({ partitions: [0], prefix: key }),
      bodies.write({ attachment: 1n, sequence: 1, key, payload: bodies.operationsPayload([[7, key]]) }),
      bodies.multiGet([[4, key]]),
      bodies.poll({ range: key, flags: 7, positions: [[0, 0n]], waitMs: bodies.PLENTY_MS }),
    ];
    const cuts = intact.flatMap((body) => Array.from(body, (_, at) => body.subarray(0, at + 1)));
    for (const opcode of Object.keys(opcodes).filter((name) => /^[A-Z]{4}$/.test(name) && !HARMLESS.includes(name))) {
      for (const body of cuts) {
        tally.attempts += 1;
        const answer = codeIn(await wire.request(opcode, tally.attempts, body));
        if (/^KV_(?!INTERNAL)/.test(answer)) tally.refused += 1;
        else tally.failed(`${opcode} was answered by ${answer}`);
        if (answer === 'KV_UNKNOWN_OPCODE') break;
      }
    }
    wire.destroy();
  },
};

const httpGuesses: Attack = {
  name: 'http-guesses',
  does: 'sends wrong passwords over HTTP, each of which the node must hash; the real user must still be able to log in',
  isAtGuarded: true,
  async run({ guarded, seconds, tally }) {
    const statusFor = async (password: string, from: string): Promise<string> => {
      const basic = Buffer.from(`${TENANT.name}:${password}`).toString('base64');
      const raw = new RawHttp(guarded, `GET /kv/own/ HTTP/1.0\r\nAuthorization: Basic ${basic}\r\n\r\n`, from);
      raw.socket.setTimeout(patience.hangMs, () => raw.socket.destroy());
      return (await raw.closed).split(' ')[1] ?? 'nothing';
    };
    let limited = 0;
    const guess = async (): Promise<void> => {
      tally.attempts += 1;
      const status = await statusFor(`guess ${tally.attempts}`, HTTP_GUESSER);
      if (status === '429') limited += 1;
      if (status === '429' || status === '401') tally.refused += 1;
      else tally.failed(`a guess was answered by ${status}`);
    };
    await runLoops({ loops: 32, count: 32 }, guess);
    await untilOver(seconds, { atATime: 8, perSecond: 200 }, guess);
    tally.expect((await statusFor(PASSWORD, HONEST)) === '200', 'the user is locked out');
    tally.expect(limited > 0, 'guesses are not limited');
    tally.notes.push(`${tally.attempts - limited} guesses were looked at`);
  },
};

const spoiledFile: Attack = {
  name: 'users-file',
  does: 'truncates, corrupts and deletes the users file; the node must log each error and retain the previous users',
  isAtGuarded: true,
  async run({ guarded, usersFile, guardedLog, random, tally }) {
    const good = readFileSync(usersFile, 'utf8');
    const rejections = (): number => readFileSync(guardedLog, 'utf8').split('users file refused').length;
    const spoilers = {
      'half written': () => writeFileSync(usersFile, good.slice(0, good.length / 2)),
      'with a mistake': () => writeFileSync(usersFile, good.replace('"read"', '"raed"')),
      'of noise': () => writeFileSync(usersFile, randomBytes(random, 1_000_000)),
      'that is gone': () => rmSync(usersFile),
    };
    for (const [what, spoil] of Object.entries(spoilers)) {
      const before = rejections();
      tally.attempts += 1;
      spoil();
      await poll(rejections, (count) => count > before, { timeoutMs: patience.hangMs, intervalMs: 50 });
      if (rejections() > before) tally.refused += 1;
      else tally.failed(`the log says nothing of a file ${what}`);
      const { wire, answer } = await login(guarded, TENANT.name, HONEST);
      wire.destroy();
      tally.expect(answer === 'WLCM', `after a file ${what} the user is answered by ${answer}`);
    }
    writeFileSync(usersFile, good);
  },
};

export const users: readonly Attack[] = [guesses, httpGuesses, trespass, spoiledFile];
