/**
 * The script of the lock renewal thread (see thread.ts). For each client, it opens separate connections and runs a
 * `Renewer`. It keeps running while the main thread is busy, and pauses only when the whole process does.
 */
import { parentPort } from 'node:worker_threads';
import { Turn } from '../../base/turn.ts';
import { tcpTransport } from '../../io/net/tcp-transport.ts';
import { systemClock, systemTimers, threadOriginMs } from '../../io/process/clock.ts';
import { systemCrypto, systemRandom } from '../../io/process/random.ts';
import type { ClientPorts } from '../connection/node-link.ts';
import { bufferCodec } from '../input/codecs.ts';
import { Dispatcher } from '../requests/dispatcher.ts';
import { LeaseBoard } from './lease-board.ts';
import { Pulse } from './pulse.ts';
import { Renewer } from './renewer.ts';
import type { LockBrokenNotice, RenewalCommand, RenewalWork } from './work.ts';

const originMs = threadOriginMs();
const ports: ClientPorts = {
  transport: tcpTransport,
  timers: systemTimers,
  clock: systemClock,
  random: systemRandom,
  crypto: systemCrypto,
  turn: new Turn(systemTimers.atTurnEnd),
};
const renewers = new Map<number, Renewer>();

function createRenewer(
  client: number,
  { endpoints, clusterId, login, session, leaseMs, hangBudgetMs, leases, pulse }: RenewalWork,
): Renewer {
  const ignore = (): void => undefined;
  const events = {
    linkChanged: ignore,
    attached: ignore,
    attachmentLost: ignore,
    primariesFound: ignore,
    lockWanted: ignore,
    lockBroken: (partition: number, token: bigint): void =>
      parentPort?.postMessage({ client, partition, token } satisfies LockBrokenNotice),
  };
  const dispatcher = new Dispatcher(endpoints, ports, login, leaseMs, bufferCodec, events);
  dispatcher.survey.startChoice(clusterId);
  dispatcher.session.id.set(session);
  const board = new LeaseBoard(leases, originMs);
  return new Renewer({ dispatcher, board, pulse: new Pulse(pulse, originMs), hangBudgetMs });
}

function onCommand({ client, work }: RenewalCommand): void {
  if (work !== null) return void renewers.set(client, createRenewer(client, work));
  void renewers.get(client)?.close();
  renewers.delete(client);
}

parentPort?.on('message', onCommand);
