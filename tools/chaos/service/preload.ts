/**
 * Preloaded into each instance of the example service, so that the example itself needs no test code. It sets the
 * environment, exits when the chaos tool does, and gives the instance its own source address, so that a network fault
 * can target that instance alone.
 */
import { syncBuiltinESMExports } from 'node:module';
import net from 'node:net';
import threads from 'node:worker_threads';

Object.assign(process.env, JSON.parse(process.env.CHAOS_SERVICE_ENVIRONMENT as string));

if (threads.isMainThread) {
  process.once('disconnect', () => process.exit(1));
  process.channel?.unref();
}

const { connect } = net;
net.connect = ((options: net.TcpNetConnectOpts) =>
  connect({ ...options, localAddress: process.env.HOST })) as typeof connect;

// The thread that renews leases opens its own connections, and does not inherit preloaded modules.
threads.Worker = class extends threads.Worker {
  constructor(program: string | URL, options?: threads.WorkerOptions) {
    super(program, { ...options, execArgv: ['--import', import.meta.url] });
  }
};
syncBuiltinESMExports();
