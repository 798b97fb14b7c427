/**
 * The main flow of `npm start`: builds the project, chooses addresses, starts the nodes, and supervises them until a
 * stop is requested or the cluster fails.
 */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { formatAddress } from '../../src/base/address.ts';
import type { Address } from '../../src/base/ports.ts';
import { buildIfChanged } from '../build/build.ts';
import { nextFreePort, planAddresses } from '../cluster/addresses.ts';
import { builtEntry } from '../cluster/checkout.ts';
import { ProcessCluster } from '../cluster/cluster.ts';
import { ClusterDirectory } from './cluster-directory.ts';
import type { StartOptions } from './options.ts';
import type { StopReason } from './stop-signal.ts';
import { supervise } from './supervisor.ts';
import {
  casualtyText,
  failedRestartText,
  loadEndedText,
  portInUseText,
  servingText,
  startingText,
  tooSlowText,
} from './texts.ts';

/** Nodes normally start within two seconds. This limit allows for a slow machine. */
const readyTimeoutMs = 60_000;

/** A killed node stays down long enough for the user to see the other nodes take over. */
const restartDelayMs = 5_000;

/**
 * How long nodes get to shut down gracefully, depending on why `npm start` is stopping: it received a signal, or its
 * parent npm process has exited (`orphaned`).
 */
const graceMs: Record<StopReason, number> = { signal: 40_000, orphaned: 1_000 };

/** How `npm start` ended: with the message of a failure, or with null if the user requested the stop. */
type Ending = string | null;

/** Runs the cluster until it fails or `stop` aborts, and returns the exit code. `stop` comes from `stopSignal`. */
export async function run(root: string, options: StartOptions, stop: AbortSignal): Promise<number> {
  const failure = await course(root, options, stop);
  if (failure === null) return 0;
  console.error(failure);
  return 1;
}

async function course(root: string, options: StartOptions, stop: AbortSignal): Promise<Ending> {
  const { exitCode } = await buildIfChanged(root);
  if (exitCode !== 0) return 'The build failed.';
  const plan = await planAddresses(options.nodes, options.port);
  if (plan.taken !== null) return portInUse(plan.taken, options);
  if (stop.aborted) return null;
  using directory = ClusterDirectory.open(root, options);
  if (directory === null) return portInUse(plan.addresses[0] as Address, options);

  console.log(startingText(plan.addresses.length));
  const cluster = new ProcessCluster({
    entry: builtEntry(root),
    addresses: plan.addresses.map(formatAddress),
    folder: directory.path,
    logFolder: directory.logFolder,
    args: ['--max-lease', `${directory.maxLeaseSeconds}s`],
    ownArgs: (stateDirectory) => ['--store', `sqlite:${stateDirectory}.sqlite`],
    hasState: true,
    isNew: false,
  });
  cluster.launch();
  try {
    return await serve(root, cluster, directory, options, stop);
  } finally {
    await cluster.stop(graceMs[stop.aborted ? (stop.reason as StopReason) : 'signal']);
  }
}

async function serve(
  root: string,
  cluster: ProcessCluster,
  directory: ClusterDirectory,
  options: StartOptions,
  stop: AbortSignal,
): Promise<Ending> {
  const failure = await Promise.race([
    Promise.all(cluster.nodes.map((node) => node.process.ready)).then(() => null),
    stop.aborted ? null : once(stop, 'abort').then(() => null),
    untilCasualty(cluster, options),
    delay(readyTimeoutMs, null, { ref: false }).then(() => tooSlowText(cluster.nodes, readyTimeoutMs)),
  ]);
  if (failure !== null) return directory.isRestart ? `${failure}\n${failedRestartText(directory)}` : failure;
  if (stop.aborted) return null;

  console.log(servingText(cluster.nodes, directory));
  const load = options.load ? startLoad(root, cluster.endpoints) : null;
  const leaving = new AbortController();
  const signal = AbortSignal.any([stop, leaving.signal]);
  const supervised = supervise(cluster, { delayMs: restartDelayMs, signal, report: console.log });
  const endings: Promise<Ending>[] = [supervised.then(() => (stop.aborted ? null : 'All nodes have failed.'))];
  if (load !== null) endings.push(load.ended.then(loadEndedText));
  try {
    return await Promise.race(endings);
  } finally {
    leaving.abort();
    await load?.stop();
  }
}

async function portInUse(taken: Address, { nodes, port }: StartOptions): Promise<Ending> {
  return portInUseText(taken, await nextFreePort(nodes, port));
}

async function untilCasualty(cluster: ProcessCluster, options: StartOptions): Promise<Ending> {
  const casualty = await Promise.race(cluster.nodes.map(async (node) => ({ node, end: await node.process.ended })));
  const isTaken = casualty.end.failure?.code === 'KV_ADDRESS_IN_USE';
  const freePort = isTaken ? await nextFreePort(options.nodes, options.port) : null;
  return casualtyText(casualty, freePort);
}

interface Load {
  /** Resolves with the exit code, or with null if a signal ended the process. */
  readonly ended: Promise<number | null>;
  stop(): Promise<void>;
}

/**
 * Starts the load generator for `--load`. It runs until it is stopped, and prints its live statistics to this terminal.
 */
function startLoad(root: string, endpoints: readonly string[]): Load {
  const entry = join(root, 'tools', 'loadgen', 'loadgen.ts');
  const args = [entry, '--endpoints', endpoints.join(','), '--seconds', 'Infinity'];
  const child = spawn(process.execPath, args, { stdio: ['ignore', 'inherit', 'inherit'] });
  const ended = once(child, 'exit').then(([code]) => code);
  const stop = async (): Promise<void> => {
    child.kill('SIGTERM');
    await ended;
  };
  return { ended, stop };
}
