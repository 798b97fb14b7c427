/**
 * A child process that runs the trivial servers with which keyval's speed is compared. The cluster benchmark uses a TCP
 * echo server. The table uses a bare `node:http` server, which stores the body of a PUT and returns it for a GET.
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

function httpServer(): Server {
  const values = new Map<string | undefined, Buffer>();
  return createHttpServer({ keepAliveTimeout: 0 }, (request, response) => {
    if (request.method === 'GET') return void response.end(values.get(request.url));
    const chunks: Buffer[] = [];
    request.on('data', (chunk) => chunks.push(chunk));
    request.on('end', () => {
      values.set(request.url, Buffer.concat(chunks));
      response.writeHead(204).end();
    });
  });
}

// Handles the parent's IPC requests. `micros` returns this process's CPU time in microseconds, and `pid` its ID. The
// other requests start a server and return its port.
answerQuestions(async (request: 'micros' | 'pid' | 'echo' | 'http') => {
  const { user, system } = process.cpuUsage();
  if (request === 'micros') return user + system;
  if (request === 'pid') return process.pid;
  const server = request === 'echo' ? echoServer() : httpServer();
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return (server.address() as AddressInfo).port;
});
