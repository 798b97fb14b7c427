/** Node's own HTTP server in a process of its own, giving one answer to everything. Tells its port. */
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
