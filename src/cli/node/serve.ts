/**
 * The lifecycle of a `keyval-node` process: starts the node, reports readiness to the log and the parent process, and
 * shuts the node down on request.
 */

import { storeName } from '../../durable/store-url.ts';
import { ExitCode, KeyvalError } from '../../errors.ts';
import { type NodeOptions, type RunningNode, startNode, version } from '../../index.ts';
import { withOwnPeer } from '../../io/net/own-peer.ts';
import { machineMemoryBytes } from '../../io/process/machine-memory.ts';
import { npmParents } from '../../io/process/npm-parent.ts';
import { SystemMemory } from '../../io/process/process-memory.ts';
import { startTuning } from '../../io/process/tuned-restart.ts';
import { hasDefaultStore } from '../../io/store/store-record.ts';
import { processBytesFor } from '../../node/memory-limits.ts';
import { checkNodeOptions, withProcessDefaults } from '../../server/check-options.ts';
import { DEFAULT_STORE_MODE } from '../../server/node-options.ts';
import { onStopSignal } from '../shared/stop-signals.ts';
import { earlyKillAdvice, onLauncherGone, reportReady } from './launcher.ts';
import { EXPOSED_SECRET, type NodeConfiguration } from './node-configuration.ts';
import { UNKNOWN_VARIABLE } from './unknown-variables.ts';
import { limitYoungGeneration, scaleOldGeneration, tuneV8During, v8Flags } from './v8-flags.ts';

/**
 * Runs a node until it is stopped or fails, and returns the exit code.
 * @throws KeyvalError KV_USAGE or KV_ADDRESS_IN_USE if the node cannot start.
 */
export async function serve({ options, exposedSecrets, unknownVariables }: NodeConfiguration): Promise<number> {
  const stop = Promise.withResolvers<string>();
  onStopSignal(stop.resolve);
  onLauncherGone(() => stop.resolve('the launcher is gone'));
  const complete = withProcessDefaults(await withOwnPeer(options));
  const node = await startNode(complete);
  for (const path of exposedSecrets) node.log.write('warn', EXPOSED_SECRET, { path });
  for (const unknown of unknownVariables) node.log.write('warn', UNKNOWN_VARIABLE, { ...unknown });
  logStart(node, complete);
  tuneV8During(node.ready());
  node.ownProcess(new SystemMemory());
  limitYoungGeneration();
  void node.serving().then(() => node.log.write('info', 'serving', { address: node.address }));
  void node.ready().then(
    () => {
      scaleOldGeneration(complete.maxMemoryBytes ?? 0);
      reportReady(node.address);
    },
    () => undefined, // `node.failed` reports the same error below.
  );
  const reason = await Promise.race([stop.promise, node.failed]);
  const failure = reason instanceof KeyvalError ? reason : null;
  node.log.write('info', 'stopping', { reason: failure?.message ?? reason, address: node.address });
  await node.close();
  node.log.write('info', 'stopped', { address: node.address });
  return (failure ?? node.closeError)?.exitCode ?? ExitCode.ok;
}

/** The fields of the node's status that are logged at startup. */
interface StartStatus {
  readonly cluster: string;
  readonly members: readonly string[];
  readonly partitions: { readonly total: number };
  readonly peers: readonly { readonly address: string; readonly state: string }[];
}

function logStart(node: RunningNode, options: NodeOptions): void {
  const { log, address } = node;
  const { cluster, members, partitions, peers } = node.status() as unknown as StartStatus;
  log.write('info', 'started', {
    version,
    address,
    cluster,
    members,
    partitions: partitions.total,
    runtime: process.version,
    tuning: { ...startTuning(), v8Flags: v8Flags(process.versions.v8, process.execArgv) },
  });
  const advice = earlyKillAdvice(process.env, npmParents());
  if (advice !== null) log.write('warn', 'the launcher may kill this node before it has stopped', { advice });
  const { store, settings } = checkNodeOptions(options, version, hasDefaultStore);
  const mode = settings.storeMode ?? DEFAULT_STORE_MODE;
  if (store === null) log.write('info', 'keys live in memory: stopping all nodes loses them', { keptIn: 'memory' });
  else log.write('info', 'keys live in memory and are written to a store', { keptIn: storeName(store.location), mode });
  if (options.insecure)
    log.write('warn', 'insecure: every host that reaches this address reads and writes every key', {
      address,
      listen: options.listen,
    });
  const { maxMemoryBytes = 0 } = options;
  if (maxMemoryBytes > machineMemoryBytes()) {
    const text = '--max-memory is more than this machine has: the system may end the node before the limit is reached';
    log.write('warn', text, { maxMemoryBytes, machineBytes: machineMemoryBytes() });
  } else if (maxMemoryBytes > 0 && processBytesFor(maxMemoryBytes) > machineMemoryBytes()) {
    const text =
      maxMemoryBytes > (2 / 3) * machineMemoryBytes()
        ? '--max-memory leaves too little for the reserves above it: use at most two thirds of the memory'
        : 'the process has less memory than is advised for its --max-memory';
    const processBytes = processBytesFor(maxMemoryBytes);
    log.write('warn', text, { maxMemoryBytes, processBytes, machineBytes: machineMemoryBytes() });
  }
  const absent = peers.filter(({ state }) => state !== 'up').map((peer) => peer.address);
  log.write('info', 'waiting', { for: absent.length > 0 ? absent : 'the cluster' });
}
