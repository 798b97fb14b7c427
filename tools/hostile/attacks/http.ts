/**
 * Attacks on a node's HTTP API: incorrect lengths, header injection through keys, requests that never finish, and many
 * idle connections.
 */

import { once } from 'node:events';
import { RawHttp } from '../../../test/helpers/http.ts';
import { forEachItem, runLoops } from '../../load.ts';
import { type Attack, patience, pause, sourceAddress, type Tally, untilOver } from '../attack.ts';

const PUT = 'PUT /kv/hostile-http HTTP/1.1\r\nHost: localhost\r\n';
const LAST = 'HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n';
const MALFORMED = /^HTTP\/1.1 400 .*KV_BAD_REQUEST[^\n]*\n$/s;
/** The longest time that a node waits for slowly arriving headers or a body. */
const SLOW_MS = 11_000;

type Case = readonly [what: string, bytes: string, answer: RegExp];

const nothingStored: Case = ['the key of the refused writes', `GET /kv/hostile-http ${LAST}`, /^HTTP\/1.1 404 /];

const cases: readonly Case[] = [
  ['two lengths', `${PUT}Content-Length: 1\r\nContent-Length: 2\r\n\r\nab`, MALFORMED],
  [
    'a length and chunks',
    `${PUT}Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n${PUT}\r\n`,
    MALFORMED,
  ],
  ['a negative length', `${PUT}Content-Length: -1\r\n\r\n`, MALFORMED],
  ['a blank before the colon', `${PUT}Content-Length : 1\r\n\r\na`, MALFORMED],
  ['a body larger than announced', `${PUT}Content-Length: 2\r\n\r\nabcdef`, MALFORMED],
  ['a chunk larger than announced', `${PUT}Transfer-Encoding: chunked\r\n\r\n1\r\nabc\r\n0\r\n\r\n`, MALFORMED],
  ['a terabyte', `${PUT}Content-Length: ${2 ** 40}\r\n\r\na`, /^HTTP\/1.1 413 .*KV_TOO_LARGE/s],
  ['a long head', `${PUT}X: ${'x'.repeat(20_000)}\r\n\r\n`, /^HTTP\/1.1 431 .*KV_TOO_LARGE/s],
  ['a control character in a key', `GET /kv/a\x01b ${LAST}`, MALFORMED],
  ['line ends in a key', `GET /kv/a%0D%0AEvil:%20x ${LAST}`, /^HTTP\/1.1 404 (?!.*\nEvil)/s],
  ['a foreign host', `${PUT.replace('localhost', 'rebound.example')}\r\n`, /^HTTP\/1.1 403 /],
  ['a foreign origin', `${PUT}Origin: null\r\n\r\n`, /^HTTP\/1.1 403 /],
];

/** Checks that the node sends the expected response and then closes the connection. */
async function judge(tally: Tally, raw: RawHttp, [what, , answer]: Case, withinMs = patience.hangMs): Promise<void> {
  tally.attempts += 1;
  const timer = setTimeout(() => {
    tally.hung(what);
    raw.socket.destroy();
  }, withinMs);
  const reply = await raw.closed;
  clearTimeout(timer);
  tally.expect(answer.test(reply), `${what}: answered by ${JSON.stringify(reply.slice(0, 300))}`);
  if (reply === '') tally.dropped += 1;
  else tally.refused += 1;
}

const malformed: Attack = {
  name: 'http-malformed',
  does: 'sends conflicting or invalid lengths, oversized headers, control characters in keys, and foreign origins',
  async run({ nodes: [node = ''], seconds, tally }) {
    const attempt = (one: Case): Promise<void> => judge(tally, new RawHttp(node, one[1]), one);
    await forEachItem(cases, 1, attempt);
    await untilOver(seconds, { atATime: 4, perSecond: 200 }, (number) => attempt(cases[number % cases.length] as Case));
    await attempt(nothingStored);
  },
};

const slow: Attack = {
  name: 'http-slow',
  does: 'sends the headers or bodies of 400 requests at one byte per second',
  async run({ nodes: [node = ''], tally }) {
    await runLoops({ loops: 400, count: 400 }, async (number) => {
      await pause(2 * number);
      const bytes = number % 2 === 0 ? `${PUT}X: ` : `${PUT}Content-Length: ${2 ** 26}\r\n\r\n`;
      const raw = new RawHttp(node, bytes);
      const drip = setInterval(() => raw.socket.write('x'), 1000);
      await judge(tally, raw, ['a slow request', bytes, /^HTTP\/1.1 408 .*KV_DEADLINE/s], SLOW_MS + patience.lateMs);
      clearInterval(drip);
    });
  },
};

const idle: Attack = {
  name: 'http-idle',
  does: 'holds thousands of HTTP connections open after one request each; every new one must receive a response',
  async run({ nodes: [node = ''], connections, seconds, tally }) {
    const held: RawHttp[] = [];
    const startMs = performance.now();
    await runLoops({ loops: 16, count: connections }, async (number) => {
      await pause(startMs + number - performance.now());
      const raw = new RawHttp(node, 'GET /kv/hostile-http HTTP/1.1\r\nHost: localhost\r\n\r\n', sourceAddress(number));
      held.push(raw);
      tally.attempts += 1;
      await once(raw.socket, 'data', { signal: AbortSignal.timeout(patience.hangMs) }).catch(() => undefined);
      if (raw.heard.startsWith('HTTP/1.1 404 ')) tally.answered += 1;
      else tally.failed(`one of many connections was answered by '${raw.heard.slice(0, 12)}'`);
    });
    await pause(seconds * 1000);
    const open = held.filter(({ socket }) => !socket.closed);
    tally.notes.push(`${open.length} held, ${held.length - open.length} closed by the node`);
    for (const [index, { socket }] of open.entries()) {
      socket.destroy();
      if (index % 50 === 0) await pause(10);
    }
  },
};

export const httpAttacks: readonly Attack[] = [malformed, slow, idle];
