/**
 * The baseline of the HTTP benchmark: a bare `node:http` server in a child process, which sends the same response to
 * every request. It reports its port to the parent.
 */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { answerQuestions } from '../child.ts';

answerQuestions(async (answer: string) => {
  const [head = '', body = ''] = answer.split('\r\n\r\n');
  const headers = head
    .split('\r\n')
    .slice(1)
    .flatMap((line) => line.split(': '));
  const server = createServer({ keepAliveTimeout: 0 }, (_, response) => {
    response.sendDate = false;
    response.writeHead(200, headers).end(body, 'latin1');
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return (server.address() as AddressInfo).port;
});
