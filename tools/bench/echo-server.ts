/**
 * The TCP echo server that the cluster benchmark uses as its baseline. It reports its port and CPU time to the parent
 * process on request.
 */
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { answerQuestions } from '../child.ts';

const server = createServer({ noDelay: true }, (socket) => {
  socket.on('data', (chunk) => socket.write(chunk));
  socket.on('error', () => socket.destroy());
});
const listening = once(server.listen(0, '127.0.0.1'), 'listening');

answerQuestions(async (what: 'port' | 'micros') => {
  await listening;
  const { user, system } = process.cpuUsage();
  return what === 'port' ? (server.address() as AddressInfo).port : user + system;
});
