/**
 * Runs the production node code in a simulated process. It assembles the node as start-node.ts does, but with a
 * simulated clock, network, disk and durable store.
 */

import type { Log, LogLevel } from '../../base/ports.ts';
import { Turn } from '../../base/turn.ts';
import { InlineWorkers } from '../../bulk/worker-pool.ts';
import { bulkWriterOf } from '../../client/bulk/put-rows.ts';
import { Client } from '../../client/client.ts';
import { clientSettings } from '../../client/input/options.ts';
import type { LocalStore } from '../../durable/store-port.ts';
import { Node } from '../../node/node.ts';
import type { BulkWriter, NodePorts } from '../../node/ports.ts';
import type { NodeSettings } from '../../node/settings.ts';
import { PROTOCOL_VERSION } from '../../protocol/limits.ts';
import type { MachineStore } from '../store/machine-store.ts';
import { simStore } from '../store/sim-store.ts';
import type { SimProcess } from '../world/sim-process.ts';
import { simCrypto } from '../world/sim-random.ts';
import type { World } from '../world/world.ts';
import { type Build, storeOptionsOf } from './builds.ts';
import type { Seat, SimCluster } from './sim-cluster.ts';

/** One run of a node, from start to exit: the node and its simulated process. */
export interface NodeIncarnation {
  readonly process: SimProcess;
  readonly node: Node;
}

/** Called when the node logs an event at level `error` or `fatal`. */
type OnError = (event: string, fields: Readonly<Record<string, unknown>>) => void;

/** The latency of a simulated DNS lookup. */
const DNS_LOOKUP_MS = 5;

/** Starts a node that listens on its address. */
export function startIncarnation(
  cluster: SimCluster,
  seat: Seat,
  process: SimProcess,
  settings: NodeSettings,
  onError: OnError,
): NodeIncarnation {
  const disk = seat.disk.attach(process);
  const hosts = (): string[] => cluster.seats.map(({ host }) => host);
  const { clock, timers, random, transport } = process;
  const turn = new Turn((run) => timers.atTurnEnd(run), {
    soon: (run) => timers.soon(run),
    busyAt: cluster.settings.busyTurn,
    lingers: 2,
  });
  const ports: NodePorts = {
    clock,
    timers,
    random,
    crypto: simCrypto,
    transport,
    log: simLog(cluster.world, process, onError),
    turn,
    workers: new InlineWorkers(),
    lookUps: {
      hosts: () => new Promise((resolve) => void timers.after(DNS_LOOKUP_MS, () => resolve(hosts()))),
      services: () => Promise.resolve([]),
    },
    disk,
    ...storePorts(seat.store, process, settings.own),
    openBulkWriter: () => bulkWriter(ports, settings),
    processFacts: () => ({ pid: process.number, cpuMicros: 0, residentBytes: 0 }),
  };
  const node = new Node(settings, ports);
  cluster.network.listen(settings.address, process, (channel) => node.accept(channel));
  node.start();
  return { process, node };
}

/** Returns the ports that io/store/node-store.ts would create for the machine's options and state directory. */
function storePorts(machine: MachineStore, process: SimProcess, build: Build): Partial<NodePorts> {
  const options = storeOptionsOf(machine.choice, build);
  const hasPrevious =
    options?.kind !== 'local' && machine.recorded !== null && build.protocolVersion >= PROTOCOL_VERSION;
  if (options === null && !hasPrevious) return {};
  return {
    ...(options && { store: simStore(options.kind, machine, process) }),
    ...(hasPrevious && { previousStore: simStore('local', machine, process) as LocalStore }),
    ...(options?.isDefault && machine.recorded === 'named' && { otherStore: '--store sqlite:named' }),
    ...(machine.space && {
      diskFacts: () => [
        { use: 'state', freeBytes: 0, totalBytes: 0, freeInodes: null, isLow: false, ...machine.space },
      ],
    }),
    progressFile: machine.progressFile,
    rescueFolder: machine.rescueFolder.attach(process),
  };
}

export async function bulkWriter(ports: NodePorts, { address, cluster, secret }: NodeSettings): Promise<BulkWriter> {
  const options = { codec: 'buffer', cluster, ...(secret === null ? {} : { secret }) } as const;
  const client = new Client<Uint8Array>(clientSettings<Uint8Array>([address], options, address), ports);
  return bulkWriterOf(client);
}

function simLog(world: World, process: SimProcess, onError: OnError): Log {
  return {
    write(level: LogLevel, event: string, fields: Readonly<Record<string, unknown>>): void {
      if (level === 'error' || level === 'fatal') onError(event, fields);
      if (level === 'debug') return;
      world.trace.line(process.name, `${level}: ${event} ${JSON.stringify(fields)}`);
    },
  };
}
