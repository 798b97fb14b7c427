/**
 * Is preloaded into each copy of the example service, so that the example itself needs no code for the tests. It sets the
 * copy's environment, ends the copy with the tool, and gives the copy its own source address, which a black hole can
 * then cut off alone.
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
