/**
 * A child process that runs the trivial servers with which keyval's speed is compared. The cluster benchmark uses a TCP
 * echo server. The HTTP benchmark uses a bare `node:http` server that sends the same response to every request.
 */
import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import { type AddressInfo, createServer, type Server } from 'node:net';
import { answerQuestions } from '../child.ts';

function echoServer(): Server {
  return createServer({ noDelay: true }, (socket) => {
    socket.on('data', (chunk) => socket.write(chunk));
    socket.on('error', () => socket.destroy());
  });
}

function httpServer(rawResponse: string): Server {
  const [head = '', body = ''] = rawResponse.split('\r\n\r\n');
  const headers = head
    .split('\r\n')
    .slice(1)
    .flatMap((line) => line.split(': '));
  return createHttpServer({ keepAliveTimeout: 0 }, (_, response) => {
    response.sendDate = false;
    response.writeHead(200, headers).end(body, 'latin1');
  });
}

// Handles the parent's IPC requests. `micros` returns this process's CPU time in microseconds. The other requests start
// a server and return its port.
answerQuestions(async (request: 'micros' | 'echo' | { readonly response: string }) => {
  const { user, system } = process.cpuUsage();
  if (request === 'micros') return user + system;
  const server = request === 'echo' ? echoServer() : httpServer(request.response);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return (server.address() as AddressInfo).port;
});
