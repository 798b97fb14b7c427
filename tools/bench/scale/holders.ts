/**
 * A child process of the scale benchmark, whose clients hold locks with a lease of 10 s. keyval's clients have their
 * default options. A Redis client renews each of its locks, as redlock does, and an etcd client renews one lease.
 */
import { Etcd3 } from 'etcd3';
import { Redis } from 'ioredis';
import { connect } from '../../../src/client.ts';
import { answerQuestions } from '../../child.ts';
import { runLoops } from '../../load.ts';
import type { SystemName } from './system.ts';

const LEASE_MS = 10_000;
const CONNECTING_MAX = 20;
const ACQUIRING_MAX = 64;

export type HoldersRequest =
  /** Connects the clients, and replies when each holds its locks. */
  | {
      readonly type: 'acquire';
      readonly system: SystemName;
      readonly endpoints: readonly string[];
      readonly clients: number;
      readonly locksEach: number;
    }
  /** Replies when every client has completed a write. */
  | { readonly type: 'write' }
  /** Asks for the number of locks whose loss the clients have noticed. */
  | { readonly type: 'count lost' };

interface Holder {
  acquire(name: string): Promise<void>;
  write(key: string): Promise<unknown>;
}

const holders: Holder[] = [];
let lost = 0;

const CONNECT: Readonly<Record<SystemName, (endpoints: readonly string[]) => Promise<Holder>>> = {
  async keyval(endpoints) {
    const client = await connect([...endpoints]);
    return {
      async acquire(name) {
        (await client.lock(name)).signal.addEventListener('abort', () => (lost += 1));
      },
      write: (key) => client.put(key, '', { timeoutMs: 60_000 }),
    };
  },
  async redis([address]) {
    const client = new Redis(`redis://${address}`, { enableAutoPipelining: true });
    const names: string[] = [];
    const renew = async (name: string): Promise<void> => {
      if ((await client.pexpire(name, LEASE_MS)) === 0) lost += 1;
    };
    setInterval(() => names.forEach(renew), LEASE_MS / 3);
    return {
      async acquire(name) {
        if ((await client.set(name, 'holder', 'PX', LEASE_MS, 'NX')) !== 'OK') throw new Error(`${name} is taken`);
        names.push(name);
      },
      write: (key) => client.set(key, ''),
    };
  },
  async etcd(endpoints) {
    // Without this option, all clients of a process would share their connections.
    const client = new Etcd3({ hosts: [...endpoints], grpcOptions: { 'grpc.use_local_subchannel_pool': 1 } as object });
    let held = 0;
    const lease = client.lease(LEASE_MS / 1000).on('lost', () => (lost += held));
    const id = await lease.grant();
    const write = (key: string): Promise<unknown> =>
      client
        .put(key)
        .value('')
        .exec()
        .catch(() => write(key));
    return {
      async acquire(name) {
        const put = client.put(name).value('holder').lease(id);
        if (!(await client.if(name, 'Create', '==', 0).then(put).commit()).succeeded)
          throw new Error(`${name} is taken`);
        held += 1;
      },
      write,
    };
  },
};

answerQuestions(async (request: HoldersRequest): Promise<number> => {
  if (request.type === 'write') await Promise.all(holders.map((holder, at) => holder.write(`w/${process.pid}/${at}`)));
  if (request.type !== 'acquire') return lost;
  const { system, endpoints, clients, locksEach } = request;
  await runLoops({ loops: CONNECTING_MAX, count: clients }, async () => holders.push(await CONNECT[system](endpoints)));
  await runLoops({ loops: ACQUIRING_MAX, count: clients * locksEach }, (index) =>
    (holders[index % clients] as Holder).acquire(`lock/${process.pid}/${index}`),
  );
  return lost;
});
