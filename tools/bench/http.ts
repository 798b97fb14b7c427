/**
 * `npm run bench -- http`: measures the throughput of HTTP GET requests for one key. Rounds alternate between a keyval
 * node and a bare `node:http` server that sends the same response.
 */

import { connect } from 'node:net';
import { RawHttp } from '../../test/helpers/http.ts';
import { Child } from '../child.ts';
import { startBuiltCluster } from '../cluster/cluster.ts';
import { currentMachine, machineText, ratiosOf, spreadOf, spreadText, table } from '../figures.ts';
import { decimal, integer, integers, runTool } from '../options.ts';
import { until } from '../until.ts';
import { alternateAfterWarmUp } from './sampling.ts';

const VALUE = 'v'.repeat(100);
const DATE = '\r\nDate: ';
const REQUEST = 'GET /kv/bench HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n';

/**
 * Sends requests sequentially, and returns how many completed. Responses are compared bytewise, except for the Date
 * header, because parsing them would make the client the bottleneck.
 */
function count(address: string, answer: Buffer, untilMs: number): Promise<number> {
  const { hostname: host, port } = new URL(`http://${address}`);
  const buffer = Buffer.alloc(answer.length);
  const dateStart = answer.indexOf(DATE) + DATE.length;
  const dateEnd = answer.indexOf('\r\n', dateStart);
  let received = 0;
  return new Promise((resolve, reject) => {
    const callback = (length: number): boolean => {
      const at = received % answer.length;
      received += length;
      const end = Math.min(answer.length, at + length);
      if (at < dateEnd && end > dateStart)
        buffer.copy(answer, Math.max(at, dateStart), Math.max(0, dateStart - at), Math.min(end, dateEnd) - at);
      if (buffer.compare(answer, at, end, 0, length) !== 0)
        socket.destroy(new Error(`${address} answered ${buffer.subarray(0, length)}`));
      else if (at + length < answer.length) return true;
      else if (performance.now() < untilMs) socket.write(REQUEST);
      else socket.end(() => resolve(received / answer.length));
      return true;
    };
    const socket = connect({ host, port: Number(port), noDelay: true, onread: { buffer, callback } });
    socket.on('error', reject).on('close', () => reject(new Error(`${address} closed a connection`)));
    socket.write(REQUEST);
  });
}

async function rate(address: string, answer: string, connections: number, seconds: number): Promise<number> {
  const startMs = performance.now();
  const one = (): Promise<number> => count(address, Buffer.from(answer), startMs + seconds * 1000);
  const counts = await Promise.all(Array.from({ length: connections }, one));
  return (counts.reduce((sum, each) => sum + each) * 1000) / (performance.now() - startMs);
}

async function answerOf(node: string): Promise<string> {
  await (await fetch(`http://${node}/kv/bench`, { method: 'PUT', body: VALUE })).text();
  const raw = new RawHttp(node, REQUEST);
  await until(() => raw.heard.endsWith(VALUE));
  raw.socket.destroy();
  return raw.heard;
}

await runTool(
  {
    name: 'bench -- http',
    about:
      'Measures HTTP reads of a 100-byte value from one node, compared with a bare node:http server that sends the same response.',
    options: {
      connections: integers('numbers of keep-alive connections', [1, 64], 1000),
      seconds: decimal('duration of each round', 2),
      rounds: integer('number of rounds, after one warm-up round', 5),
      port: integer('the first port to try', 27_900),
    },
  },
  async ({ connections, seconds, rounds, port }) => {
    console.log(machineText(currentMachine()));
    await using cluster = await startBuiltCluster({ port, nodes: 1 });
    await using child = new Child(new URL('./baseline-servers.ts', import.meta.url));
    const node = cluster.endpoints[0] as string;
    const answer = await answerOf(node);
    const bare = `127.0.0.1:${await child.ask<number>({ response: answer })}`;
    const rows: string[][] = [];
    for (const atATime of connections) {
      const { ours, theirs } = await alternateAfterWarmUp(rounds, {
        ours: () => rate(node, answer, atATime, seconds),
        theirs: () => rate(bare, answer, atATime, seconds),
      });
      rows.push([
        `${atATime}`,
        ...[ours, theirs, ratiosOf(ours, theirs)].map((figures) => spreadText(spreadOf(figures))),
      ]);
    }
    console.log(table(['connections', 'keyval, requests/s', 'bare http, requests/s', 'ratio'], rows));
    return 0;
  },
);
