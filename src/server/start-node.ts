/**
 * Implements `startNode`, which runs a node in this process with real sockets, files and clocks. `keyval-node` is a
 * command-line wrapper around it.
 */

import { dirname, resolve } from 'node:path';
import { formatAddress } from '../base/address.ts';
import type { Address, Log } from '../base/ports.ts';
import { Turn } from '../base/turn.ts';
import { isWeakSecret, WEAK_SECRET, WEAK_SECRET_ADVICE } from '../base/weak-secret.ts';
import { SPACED_SECRET, SPACED_SECRET_ADVICE } from '../base/white-space.ts';
import { bulkWriterOf } from '../client/bulk/put-rows.ts';
import { waitForFirstConnection } from '../client/first-connection.ts';
import { KeyvalError } from '../errors.ts';
import { HeldElsewhere } from '../io/fs/directory-lock.ts';
import { DiskMonitor } from '../io/fs/disk-monitor.ts';
import { warnOfFileMounts } from '../io/fs/file-mounts.ts';
import { hideFromGit, StateDirectory } from '../io/fs/state-directory.ts';
import { type Acceptor, listen } from '../io/net/acceptor.ts';
import { afterRead } from '../io/net/after-read.ts';
import { lookUpsOf } from '../io/net/dns.ts';
import { multicastOf } from '../io/net/multicast.ts';
import { withOwnPeer } from '../io/net/own-peer.ts';
import { tcpTransportOf } from '../io/net/tcp-transport.ts';
import { systemClock, systemTimers } from '../io/process/clock.ts';
import { createLog } from '../io/process/log.ts';
import { loopWorkMeter } from '../io/process/loop-work.ts';
import { machineMemoryBytes } from '../io/process/machine-memory.ts';
import { type OpenFiles, openFiles } from '../io/process/open-files.ts';
import { processFacts } from '../io/process/process-memory.ts';
import { systemCrypto, systemRandom } from '../io/process/random.ts';
import { findLeftFiles } from '../io/store/left-files.ts';
import { type NodeStore, nodeStore } from '../io/store/node-store.ts';
import { hasDefaultStore } from '../io/store/store-record.ts';
import { LivenessThread } from '../io/threads/liveness-thread.ts';
import { ThreadPool } from '../io/threads/worker-pool.ts';
import { NodeTls } from '../io/tls/node-tls.ts';
import { defaultMemoryLimit } from '../node/memory-limits.ts';
import { Node } from '../node/node.ts';
import type { BulkWriter } from '../node/ports.ts';
import type { NodeSettings } from '../node/settings.ts';
import { version } from '../version.ts';
import { delay } from '../waiting.ts';
import { type CheckedNodeOptions, checkNodeOptions, spacedSecretOptions } from './check-options.ts';
import type { NodeOptions } from './node-options.ts';
import { RunningNode } from './running-node.ts';
import { type NodeGossip, startGossip } from './start-gossip.ts';
import { type NodeHttp, startHttp } from './start-http.ts';
import { type NodeRedis, startRedis } from './start-redis.ts';
import { WatchedUsers } from './start-users.ts';

/** The interval between attempts to lock a state directory that is held by a process that may be exiting. */
const DIRECTORY_RETRY_MS = 50;

/**
 * An event-loop turn with at least this many units of work counts as busy. A busy turn delays its flush briefly,
 * because more work is likely to arrive.
 */
const BUSY_TURN = 4;

/**
 * Starts a node in this process and resolves once it is listening. The public wrapper in index.ts documents the errors
 * and has an example.
 */
export async function startNode(options: NodeOptions = {}): Promise<RunningNode> {
  const checked = withDefaultMemoryLimit(
    checkNodeOptions(await withOwnPeer(options), version, hasDefaultStore),
    options.maxMemoryBytes,
  );
  const log = createLog(checked.logLevel);
  const tls = checked.tls && (await NodeTls.open(checked.tls, checked.settings, log));
  try {
    return await startWhenFree(checked, log, tls);
  } catch (error) {
    tls?.close();
    throw error;
  }
}

/** Starts the node. If another process holds the state directory and may be exiting, retries for a limited time. */
async function startWhenFree(checked: CheckedNodeOptions, log: Log, tls: NodeTls | null): Promise<RunningNode> {
  const startedMs = systemClock.monotonicMs();
  for (let hasWarned = false; ; hasWarned = true) {
    try {
      return await start(checked, log, tls);
    } catch (error) {
      const { cause, message } = error as KeyvalError;
      if (!(cause instanceof HeldElsewhere) || systemClock.monotonicMs() - startedMs >= cause.retryForMs) throw error;
      if (!hasWarned)
        log.write('warn', 'state directory held: its holder may be ending', { message, forMs: cause.retryForMs });
    }
    await delay(systemTimers, DIRECTORY_RETRY_MS);
  }
}

/**
 * Applies the default memory limit if none was specified, so that the node rejects writes before the operating system
 * kills it for lack of memory.
 */
function withDefaultMemoryLimit(checked: CheckedNodeOptions, requested: number | undefined): CheckedNodeOptions {
  if (requested !== undefined) return checked;
  return { ...checked, settings: { ...checked.settings, memoryBytesMax: defaultMemoryLimit(machineMemoryBytes()) } };
}

async function start(requested: CheckedNodeOptions, log: Log, tls: NodeTls | null): Promise<RunningNode> {
  const early: { node: Node | null; http: NodeHttp | null; gossip?: NodeGossip | null; redis?: NodeRedis } = {
    node: null,
    http: null,
  };
  const files = openFiles();
  const checked = {
    ...requested,
    settings: { ...requested.settings, connectionsFit: clientConnectionLimit(files, requested.settings) },
  };
  const acceptor = await listen(
    checked.listen,
    (channel) => (early.node as Node).accept(channel, true),
    (socket, info) => (early.http as NodeHttp).accept(socket, info),
    {
      connectionsMax: files.connectionsMax,
      onRejected: (from) => early.node?.turnedAway(from),
      evictOne: () => early.node?.connections.evictUnauthenticated() ?? null,
    },
    tls?.server,
    (channel) => early.gossip?.accept(channel) ?? null,
    (channel) => (early.redis as NodeRedis).accept(channel),
  );
  // Connections can arrive from the next event-loop turn on, so nothing may be awaited until `early` is filled in.
  const opened: { directory: StateDirectory | null; users: WatchedUsers | null } = { directory: null, users: null };
  try {
    opened.users = checked.users === undefined ? null : new WatchedUsers(checked.users, log);
    opened.directory = openDirectory(checked);
    logStartup(checked, opened.directory, log);
    logOpenFiles(files, checked.settings, log);
    warnOfFileMounts([checked.users, checked.tls?.cert, checked.tls?.key, checked.tls?.ca], log);
    tls?.logCertificate();
    const { node, running, stored } = run(checked, acceptor, opened.directory, log, tls);
    opened.users?.attachTo(node.context.access);
    running.users = opened.users;
    early.node = node;
    early.gossip = startGossip(node, checked, acceptor.address, () => running.connecting({}, null));
    running.gossip = early.gossip;
    const openClient = running.connecting.bind(running);
    early.http = startHttp(node, checked.http, openClient, early.gossip?.map ?? null);
    early.redis = startRedis(node, checked.redis, openClient);
    running.gateways = [early.http, early.redis];
    const isInUse = (): boolean => node.clusterMap?.store !== undefined;
    running.disks = new DiskMonitor(opened.directory, stored && { folder: stored.folder, isInUse }, log);
    return running;
  } catch (error) {
    acceptor.close();
    opened.users?.close();
    await opened.directory?.close();
    throw error;
  }
}

/** Opens the state directory, if the node has one. Git is told to ignore the default directory, which holds the keys. */
function openDirectory({ data, isDefaultData }: CheckedNodeOptions): StateDirectory | null {
  if (data === null) return null;
  const path = resolve(data);
  if (!isDefaultData) return StateDirectory.open(path);
  try {
    const directory = StateDirectory.open(path);
    hideFromGit(dirname(path));
    return directory;
  } catch (cause) {
    if (!(cause instanceof KeyvalError) || cause.code !== 'KV_STATE') throw cause;
    const fix = `to hold the keys only in memory, pass --data none, or data: 'none' to startNode`;
    throw new KeyvalError('KV_STATE', `${cause.message}; ${fix}`, { cause });
  }
}

/**
 * Returns how many client connections fit within the open-file limit. Four connections are reserved for each other node
 * (two incoming and two outgoing), up to half of the total.
 */
function clientConnectionLimit({ connectionsMax }: OpenFiles, { members }: NodeSettings): number {
  const links = 4 * Math.max(0, members.length - 1);
  return connectionsMax - Math.min(links, Math.floor(connectionsMax / 2));
}

function logOpenFiles({ filesMax }: OpenFiles, settings: NodeSettings, log: Log): void {
  const { connectionsMax, connectionsFit = Infinity } = settings;
  // A client that holds locks uses two connections.
  if (connectionsFit >= 2 * connectionsMax) return;
  const text = '--max-connections needs more open files than this process may have: raise ulimit -n';
  const fields = { openFiles: filesMax, connections: connectionsFit, maxConnections: connectionsMax };
  log.write(connectionsFit < connectionsMax ? 'warn' : 'info', text, fields);
}

function run(
  checked: CheckedNodeOptions,
  acceptor: Acceptor,
  directory: StateDirectory | null,
  log: Log,
  tls: NodeTls | null,
): { readonly node: Node; readonly running: RunningNode; readonly stored: NodeStore | null } {
  const storeOptions = { location: null, adopt: null, ...checked.store, isDefault: checked.settings.isDefaultStore };
  const stored = nodeStore({ ...storeOptions, version }, directory?.path ?? null, log, directory?.reserve);
  const turn = new Turn(systemTimers.atTurnEnd, { soon: afterRead, busyAt: BUSY_TURN, lingers: 2 });
  const workers = new ThreadPool({
    threadsMax: checked.workerThreads,
    isShortOfMemory: () => node.context.memory.budget?.isUrgent === true,
    onFailure: (message) => log.write('error', 'worker thread failed', { message }),
  });
  // The thread starts only when there are other nodes to notify, so a single-node cluster does not run it.
  const liveness = new LivenessThread({
    host: checked.listen.host,
    secret: checked.settings.secret,
    tls: tls?.settings() ?? null,
    onFailure: (message) =>
      log.write('error', 'liveness thread failed: stalls of this node look like its end', { message }),
  });
  const node: Node = new Node(withRealPort(checked.settings, checked.listen, acceptor.address), {
    clock: systemClock,
    timers: systemTimers,
    random: systemRandom,
    crypto: systemCrypto,
    transport: tls?.transportOf(checked.listen.host) ?? tcpTransportOf(checked.listen.host),
    log,
    turn,
    workers,
    liveness,
    lookUps: lookUpsOf(checked.dnsServers),
    multicast: multicastOf(checked.listen.host),
    disk: directory,
    diskFacts: () => running.disks?.facts ?? [],
    isStateDirectoryMissing: () => running.disks?.isDirectoryMissing ?? false,
    ...stored?.ports,
    findLeftFiles: (isInUse) => findLeftFiles(directory?.path ?? null, stored?.path ?? null, isInUse),
    ...(tls && { certificate: tls }),
    openBulkWriter: () => bulkWriter(running),
    processFacts,
    takeBusyMs: loopWorkMeter(),
  });
  const running: RunningNode = new RunningNode(node, acceptor, turn, directory, stored, tls);
  node.start();
  return { node, running, stored };
}

function logStartup({ settings }: CheckedNodeOptions, directory: StateDirectory | null, log: Log): void {
  const { isNew, members, memoryBytesMax, secret } = settings;
  const limit =
    memoryBytesMax === 0 ? 'none: the operating system may kill the node if memory runs out' : memoryBytesMax;
  log.write('info', 'memory limit', { bytes: limit, machineBytes: machineMemoryBytes() });
  if (secret !== null && isWeakSecret(secret)) log.write('warn', WEAK_SECRET, { advice: WEAK_SECRET_ADVICE });
  for (const option of spacedSecretOptions(settings))
    log.write('warn', SPACED_SECRET, { option, advice: SPACED_SECRET_ADVICE });
  if (settings.acceptSecret !== undefined)
    log.write('warn', 'a second secret is accepted: remove --accept-secret-file when the rotation is complete', {});
  if (directory !== null) log.write('info', 'state directory', { path: directory.path });
  if (directory !== null && directory.lockUnsupportedReason !== '') {
    const text = 'the state directory cannot be locked: a node in another container would not be refused';
    log.write('warn', text, { path: directory.path, why: directory.lockUnsupportedReason });
  }
  if (isNew) return;
  if (directory === null) {
    const text = 'without a state directory this node joins a cluster, but neither founds one nor votes';
    log.write('warn', text, { members });
  } else if (directory.list().every((name) => name.startsWith('lock'))) {
    log.write('info', 'the directory is empty: this node is a new one, whatever was kept here before', {});
  }
}

/** Creates the in-process client that writes the rows of bulk imports. */
async function bulkWriter(node: RunningNode): Promise<BulkWriter> {
  const client = node.connecting<Uint8Array>({ codec: 'buffer', name: `${node.address} (bulk loads)` }, null);
  await waitForFirstConnection(client, {}, undefined);
  return bulkWriterOf(client);
}

/** Replaces port 0 in the node's address with the port that the operating system assigned. */
function withRealPort(settings: NodeSettings, requested: Address, bound: Address): NodeSettings {
  if (requested.port !== 0 || !settings.address.endsWith(':0')) return settings;
  const isBoundHost = settings.address === formatAddress(requested);
  const address = isBoundHost ? formatAddress(bound) : settings.address.replace(/0$/, `${bound.port}`);
  return { ...settings, address, members: settings.members.map(() => address) };
}
