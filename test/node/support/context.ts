/** Builds a NodeContext (src/node/context.ts) for a node without a cluster, with the overrides that a test passes. */
import { InlineWorkers } from '../../../src/bulk/worker-pool.ts';
import { systemCrypto } from '../../../src/io/process/random.ts';
import { NodeContext } from '../../../src/node/context.ts';
import type { ControlPlane } from '../../../src/node/control/control-plane.ts';
import type { NodePorts } from '../../../src/node/ports.ts';
import { defaultSettings, type NodeSettings } from '../../../src/node/settings.ts';
import { ManualTurn } from '../../helpers/manual-turn.ts';

/** The fields of an object that a test uses. */
type Some<T> = { readonly [K in keyof T]?: T[K] extends Whole ? T[K] : Partial<T[K]> };
type Whole =
  ((...given: never[]) => unknown) | readonly unknown[] | ReadonlySet<unknown> | Uint8Array | string | number | boolean;

/** Overrides for the context. A getter is evaluated on every access. */
export type Given = Some<Omit<NodeContext, 'ports' | 'incarnation'>> & {
  readonly ports?: Some<NodePorts>;
  readonly incarnation?: Uint8Array;
};

const ADDRESS = '127.0.0.1:6234';

const settings: NodeSettings = {
  ...defaultSettings,
  cluster: 'keyval',
  address: ADDRESS,
  members: [ADDRESS],
  partitions: 8,
  replicas: 3,
  secret: null,
  memoryBytesMax: 0,
  connectionsMax: 100,
  version: '0.0.0',
};

const control: Some<ControlPlane> = {
  nodeId: 1,
  clusterId: '',
  clusterMap: null,
  isCommander: false,
  commanderAddress: null,
  commanderHeardMs: Number.POSITIVE_INFINITY,
  searchReport: '',
  propose: () => undefined,
};

/** These overrides are merged with the defaults. All others replace the field of the context. */
const inPart: readonly string[] = ['settings', 'ports', 'control', 'members', 'memory'] satisfies (keyof Given)[];

/** The clock stands still unless `nowMs` is given, no timer fires, and the turn does not end. */
export function contextOf(given: Given = {}): NodeContext {
  let context: NodeContext | null = null;
  const ports: Some<NodePorts> = {
    clock: { monotonicMs: () => context?.nowMs ?? given.nowMs ?? 0, unixMs: () => 0 },
    timers: { after: () => ({ cancel: () => undefined }), soon: () => undefined, atTurnEnd: () => undefined },
    random: { u32: () => 0, fill: (target) => void target.fill(7) },
    crypto: systemCrypto,
    log: given.log ?? { write: () => undefined },
    turn: new ManualTurn().turn,
    workers: new InlineWorkers(),
    disk: null,
    processFacts: () => ({ pid: 1, cpuMicros: 0, residentBytes: 0 }),
  };
  context = new NodeContext(
    over({ ...settings }, given.settings),
    { ...ports, ...given.ports } as NodePorts,
    given.incarnation ?? new Uint8Array(8).fill(7),
    over({ ...control }, given.control) as ControlPlane,
  );
  over(context.members, given.members);
  over(context.memory, given.memory);
  const whole = Object.entries(Object.getOwnPropertyDescriptors(given)).filter(([name]) => !inPart.includes(name));
  // The context assigns `nowMs` when it reads the clock. A no-op setter lets the test's getter win.
  for (const [name, descriptor] of whole)
    Object.defineProperty(
      context,
      name,
      descriptor.get === undefined ? descriptor : { ...descriptor, set: () => undefined },
    );
  return context;
}

function over<T extends object>(usual: T, given: object = {}): T {
  return Object.defineProperties(usual, Object.getOwnPropertyDescriptors(given));
}
